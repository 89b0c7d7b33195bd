//! A target under libFuzzer, chosen by `FLOTILLA_TEST_TARGET`.

#![no_main]

use flotilla_fuzz::Target;
use std::path::PathBuf;
use std::sync::LazyLock;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("FLOTILLA_TEST_TARGET").expect("FLOTILLA_TEST_TARGET names the target");
    flotilla_fuzz::target(&name).expect("the target exists")
});

/// Adds the target's valid inputs to the corpus directory, which is the first argument. Mutations of an empty corpus rarely
/// get past the headers of a format.
fn write_seeds() {
    let corpus = std::env::args_os().nth(1).map(PathBuf::from);
    let Some(corpus) = corpus.filter(|path| path.is_dir()) else { return };
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |data: &[u8]| (TARGET.run)(data));
