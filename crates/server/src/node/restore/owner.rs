//! Gives the files that root has written to the user of the node.

use crate::config::Config;
use flotilla_broker::archive::succession::SUCCESSOR;
use flotilla_types::ClusterId;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

/// The data directory, and the new cluster's directory if the archive is one.
pub(super) fn hand_over(config: &Config, cluster: ClusterId) {
    hand_over_tree(&config.data_dir, &config.data_dir);
    if let Some(root) = directory_of(&config.archive.url) {
        hand_over_tree(&root.join(cluster.to_string()), &root);
    }
}

/// The objects that a failover has written in the source's archive.
pub(super) fn hand_over_claim(url: &str, source: ClusterId, successor: ClusterId) {
    if let Some(root) = directory_of(url) {
        let directory = root.join(source.to_string());
        hand_over_tree(&directory.join(SUCCESSOR), &directory);
        hand_over_tree(&root.join(successor.to_string()), &root);
    }
}

fn directory_of(url: &str) -> Option<PathBuf> {
    url.strip_prefix("file://").map(PathBuf::from)
}

/// Gives root's files in and below `path` the owner of `model`.
fn hand_over_tree(path: &Path, model: &Path) {
    let Some(owner) = fs::metadata(model).ok().filter(|owner| owner.uid() != 0) else { return };
    if let Err(error) = change_owner(path, &owner)
        && error.kind() != io::ErrorKind::NotFound
    {
        let (path, user) = (path.display(), owner.uid());
        tracing::warn!("cannot give {path} to user {user}: {error}; run chown -R {user} {path}");
    }
}

fn change_owner(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if path.ends_with("lost+found") || found.is_symlink() {
        return Ok(());
    }
    if found.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| change_owner(&entry?.path(), owner))?;
    }
    if found.uid() == 0 { lchown(path, Some(owner.uid()), Some(owner.gid())) } else { Ok(()) }
}
