//! The build selects the right compilers, libraries and features, also on platforms that the tests do not run on.

use crate::repository::root;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const X86: &str = "x86_64-unknown-linux-gnu";
const ARM: &str = "aarch64-unknown-linux-gnu";

fn stdout(command: &mut Command) -> String {
    let output = command.output().expect("the program can be started");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}

fn write_script(path: &Path, body: &str) {
    std::fs::write(path, format!("#!/bin/sh\n{body}\n")).expect("the directory is writable");
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).expect("the file exists");
}

/// The wrapper, with the compilers in `directory` and no variables of this process.
fn unity_cxx(directory: &Path) -> Command {
    let mut command = Command::new(root().join(".cargo/unity-cxx"));
    command.env_clear().env("PATH", format!("{}:/usr/bin:/bin", directory.display())).current_dir(directory);
    command
}

#[test]
fn rocksdb_is_compiled_for_the_target() {
    let directory = tempfile::tempdir().unwrap();
    for (host, target, variables, expected) in [
        (X86, X86, "", "c++"),
        (ARM, ARM, "", "c++"),
        (X86, X86, "CXX=general TARGET_CXX=cross", "general"),
        (X86, X86, "CXX=general HOST_CXX=native", "native"),
        (X86, ARM, "", "aarch64-linux-gnu-g++"),
        (ARM, X86, "HOST_CXX=native", "x86_64-linux-gnu-g++"),
        (X86, ARM, "CXX=general", "general"),
        (X86, ARM, "CXX=general TARGET_CXX=cross", "cross"),
        (X86, ARM, "RUSTC_LINKER=linker-gcc", "linker-g++"),
        (X86, ARM, "RUSTC_LINKER=linker-gcc CROSS_COMPILE=prefix-", "prefix-g++"),
    ] {
        write_script(&directory.path().join(expected), &format!("echo {expected}"));
        let settings = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let mut command = unity_cxx(directory.path());
        command.env("HOST", host).env("TARGET", target).envs(settings).arg("--version");
        assert_eq!(stdout(&mut command), expected, "{host} to {target} with {variables:?}");
    }
}

#[test]
fn profiles_share_rocksdb_only_if_their_flags_are_equal() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    // An object contains the number of compilations so far.
    let compiler = r#"[ "$1" != --version ] || exit 0
        while [ "$1" != -o ]; do shift; done
        cat >/dev/null; echo >>calls; wc -l <calls >"$2""#;
    write_script(&path("c++"), compiler);
    std::fs::write(path("rocksdb_lib_sources.txt"), "db/a.cc\ndb/b.cc\n").unwrap();
    for (profile, flag, compilation) in [("release", "-O2", "1"), ("debug", "-O2", "1"), ("debug", "-g", "2")]
    {
        let out = path(&format!("target/{profile}/build/librocksdb-sys-1/out"));
        std::fs::create_dir_all(&out).unwrap();
        let mut command = unity_cxx(directory.path());
        command.env("CARGO_PKG_NAME", "librocksdb-sys").env("OUT_DIR", &out);
        stdout(command.args([flag, "-o"]).arg(out.join("a.o")).args(["-c", "rocksdb/db/a.cc"]));
        assert_eq!(std::fs::read_to_string(out.join("a.o")).unwrap().trim(), compilation, "{profile} {flag}");
    }
}

#[test]
fn each_platform_has_its_compiler_flags() {
    let config: toml::Table =
        std::fs::read_to_string(root().join(".cargo/config.toml")).unwrap().parse().unwrap();
    for (variable, flag) in [
        ("CXXFLAGS_x86_64_unknown_linux_gnu", "-msse4.2"),
        ("CXXFLAGS_aarch64_unknown_linux_gnu", "+crc"),
        ("CXXFLAGS_x86_64_apple_darwin", "-DHAVE_FULLFSYNC"),
        ("CXXFLAGS_aarch64_apple_darwin", "-DHAVE_FULLFSYNC"),
        ("AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE", "16"),
    ] {
        assert!(config["env"][variable].as_str().unwrap().contains(flag), "{variable} lacks {flag}");
    }
}

#[test]
fn libclang_is_found_where_distributions_install_it() {
    for (file, expected) in [
        ("usr/lib/llvm-14/lib/libclang.so.1", "found"),
        ("usr/lib/x86_64-linux-gnu/libclang-14.so.1", "found"),
        ("usr/lib64/libclang.so", "found"),
        ("usr/lib64/llvm19/lib64/libclang.so.19.1", "found"),
        ("usr/lib/libclang.so", "found"),
        ("Library/Developer/CommandLineTools/usr/lib/libclang.dylib", "found"),
        ("usr/lib/llvm-14/lib/libclang-cpp.so.14", "missing"),
    ] {
        let system = tempfile::tempdir().unwrap();
        let path = system.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
        let script = r#". scripts/lib/prepare; has_libclang "$0" && echo found || echo missing"#;
        let mut bash = Command::new("bash");
        bash.args(["-c", script]).arg(system.path()).env_remove("LIBCLANG_PATH").current_dir(root());
        assert_eq!(stdout(&mut bash), expected, "{file}");
    }
}

#[test]
fn an_optimized_build_is_current_until_an_input_changes() {
    const CHECKOUT: &str = r#". scripts/lib/prepare; root="$(realpath "$0")/a clone"; target=$root/target
        mkdir -p "$root"/{.git,.cargo,crates/a,target/release} && cd "$root" || exit
        touch -d @100 .git/HEAD .cargo/config.toml Cargo.{toml,lock} crates/a/{Cargo.toml,flotilla{,-server}.rs}
        for name in flotilla flotilla-server; do
            printf '%q: %q %q\n' "$target/release/$name" "$root"/{.git/HEAD,crates/a/$name.rs} >target/release/$name.d
            touch -d @200 target/release/$name && chmod +x target/release/$name
        done"#;
    for (change, expected) in [
        ("true", "current"),
        ("touch .git/HEAD README.md", "current"),
        ("touch crates/a/flotilla.rs", "stale"),
        ("touch crates/a/flotilla-server.rs", "stale"),
        ("rm crates/a/flotilla.rs", "stale"),
        ("touch Cargo.lock", "stale"),
        ("touch .cargo/config.toml", "stale"),
        ("touch crates/a/Cargo.toml", "stale"),
        ("touch crates/a/Cargo.toml target/release/flotilla", "current"),
        ("rm target/release/flotilla-server", "stale"),
        ("cp -a . ../other; root=$0/other", "stale"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let script =
            format!("{CHECKOUT}; {change}; has_current_optimized_build && echo current || echo stale");
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).arg(directory.path()).current_dir(root());
        assert_eq!(stdout(&mut bash), expected, "{change}");
    }
}

/// Each package that these packages need for their tests, with its features.
fn resolved_features(selection: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]"]).args(selection);
    let tree = stdout(cargo.current_dir(root()));
    tree.lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .filter(|line| !line.is_empty())
        .collect()
}

#[test]
fn the_features_package_selects_the_features_of_the_workspace() {
    let selected = resolved_features(&["-p", "flotilla-features"]);
    let workspace = resolved_features(&["--workspace"]);
    let differing: Vec<&String> = selected.difference(&workspace).collect();
    assert!(differing.is_empty(), "add the dependency with more features to tests/features: {differing:#?}");
}

/// `build_libraries` and the Python package's build backend rely on this, in both profiles.
#[test]
fn the_native_libraries_reuse_the_dependencies_of_the_programs() {
    for edges in ["normal,build,dev", "normal,build"] {
        let programs = resolved_features(&["--edges", edges]);
        for library in ["flotilla-python", "flotilla-node"] {
            let selected = resolved_features(&["--edges", edges, "-p", "flotilla-features", "-p", library]);
            let rebuilt: Vec<&String> = programs
                .difference(&selected)
                .filter(|package| !package.starts_with("flotilla-demo "))
                .collect();
            assert!(rebuilt.is_empty(), "{library} changes the features of {rebuilt:#?} ({edges})");
        }
    }
}

#[test]
fn the_optimized_programs_have_no_test_features() {
    let shipped = resolved_features(&["--edges", "no-dev"]);
    assert!(shipped.iter().any(|package| package.starts_with("flotilla-server ")), "{shipped:#?}");
    let is_for_tests = |package: &&String| ["test-util", "testing"].iter().any(|name| package.contains(name));
    assert_eq!(shipped.iter().find(is_for_tests), None);
}
