//! Creates the async runtime, sized to fit the process's address space limit (`ulimit -v`).

use rustix::process::{Resource, getrlimit};
use tokio::runtime::{Builder, Runtime};

/// Under a limit, there is at most one worker thread per this many bytes. Each has a stack of 2 MiB.
const BYTES_PER_WORKER: u64 = 64 << 20;
/// Under a limit, there is at most one malloc arena per this many bytes.
const BYTES_PER_ARENA: u64 = 512 << 20;

/// Must be called before the process starts any thread.
pub(crate) fn build() -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(limit) = getrlimit(Resource::As).current {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads(((limit / BYTES_PER_WORKER) as usize).clamp(1, cpus));
        limit_arenas((limit / BYTES_PER_ARENA).clamp(1, 1_024) as i32);
    }
    builder.enable_all().build()
}

/// By default, glibc reserves 64 MiB of address space per thread, so eight idle threads exhaust 512 MiB.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "mallopt has no safe wrapper")]
fn limit_arenas(count: i32) {
    // SAFETY: the call takes no pointers, and no other thread is allocating.
    unsafe { libc::mallopt(libc::M_ARENA_MAX, count) };
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn limit_arenas(_: i32) {}
