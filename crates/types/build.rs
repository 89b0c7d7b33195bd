//! Passes the name of the build profile to `IS_OPTIMIZED`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=BUILD_PROFILE={}", std::env::var("PROFILE").expect("Cargo sets it"));
}
