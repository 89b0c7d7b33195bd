//! Runs the node's own blocking work. The broker has a separate pool.

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    #[expect(clippy::disallowed_methods, reason = "at most one such call runs per task")]
    let done = tokio::task::spawn_blocking(work).await;
    match done {
        Ok(value) => value,
        // Outside tests, the panic has already ended the process.
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}
