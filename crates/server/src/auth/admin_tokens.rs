//! The administrator tokens in the node's own token file, and the hash by which tokens are compared.

use crate::config::Auth;
use flotilla_types::file::FileKind;
use flotilla_types::token::is_token_instead_of_path;
use flotilla_types::{Token, TokenHash};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::sync::Arc;

/// The tokens in `auth.admin_token_file`. Each grants full access to this node.
#[derive(Clone, Debug, Default)]
pub struct AdminTokens(Arc<[TokenHash]>);

impl AdminTokens {
    /// Reads the configured file, if any. It has one token per line.
    pub fn read(auth: &Auth) -> Result<Self, String> {
        let file = &auth.admin_token_file;
        if file.as_os_str().is_empty() {
            return Ok(Self::default());
        }
        // A token that was configured in place of the path must not appear in the log.
        if is_token_instead_of_path(file) && !file.exists() {
            return Err("contains a token, expected the path of a token file".to_owned());
        }
        read(file).map(Self).map_err(|why| format!("{}: {why}", file.display()))
    }

    pub(super) fn contains(&self, hash: &TokenHash) -> bool {
        self.0.iter().any(|known| known.matches(hash))
    }
}

fn read(file: &Path) -> Result<Arc<[TokenHash]>, String> {
    let text = FileKind::TOKEN.read_text(file)?;
    let lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    // An invalid line may be a mistyped secret, so the error omits it.
    let token = |(number, line): (usize, &str)| {
        Token::parse(line).ok_or_else(|| {
            format!("line {number} is not a valid token; create one with `flotilla token generate`")
        })
    };
    let tokens = lines.map(token).collect::<Result<Vec<Token>, String>>()?;
    if tokens.is_empty() {
        return Err("contains no token; create one with `flotilla token generate`".to_owned());
    }
    Ok(tokens.iter().map(hash).collect())
}

/// The hash that the cluster stores in place of a token.
pub fn hash(token: &Token) -> TokenHash {
    TokenHash(Sha256::digest(token.reveal()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(text: &str) -> Result<AdminTokens, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        AdminTokens::read(&Auth { admin_token_file: file.path().to_owned(), ..Auth::default() })
    }

    #[test]
    fn a_token_file_is_read_and_errors_do_not_reveal_its_content() {
        let (one, other) = (Token::random(), Token::random());
        let read = tokens(&format!("{}\r\n\n  {}\n", one.reveal(), other.reveal())).unwrap();
        assert!(
            read.contains(&hash(&one))
                && read.contains(&hash(&other))
                && !read.contains(&hash(&Token::random()))
        );
        assert!(
            !AdminTokens::read(&Auth::default()).unwrap().contains(&hash(&one)),
            "no file, no administrator"
        );
        let cut = &one.reveal()[..80];
        let refused = tokens(cut).unwrap_err();
        assert!(
            refused.contains("line 1 is not a valid token") && !refused.contains(&cut[30..]),
            "{refused}"
        );
        assert!(tokens("\n").unwrap_err().contains("contains no token"));
        let missing = Auth { admin_token_file: "/no/such.token".into(), ..Auth::default() };
        assert!(AdminTokens::read(&missing).unwrap_err().starts_with("/no/such.token: No such file"));
        let pasted = Auth { admin_token_file: one.reveal().into(), ..Auth::default() };
        let refused = AdminTokens::read(&pasted).unwrap_err();
        assert_eq!(refused, "contains a token, expected the path of a token file");
    }
}
