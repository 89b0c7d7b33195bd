//! Waits for a condition, on the real or the paused clock.

use std::fmt::Display;
use std::time::Duration;
use tokio::time::sleep;

/// The longest wait for something that must happen. It only ends a test that has failed.
pub const PROGRESS: Duration = Duration::from_secs(120);

/// The result of one check: `bool`, `Option` or `Result`.
pub trait Outcome {
    /// What the wait returns.
    type Value;

    /// The value, or why there is none yet.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "the condition does not hold".to_owned())
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|why| why.to_string())
    }
}

/// Repeats a request until it succeeds. Panics with the last reason after [`PROGRESS`].
pub async fn until<O: Outcome>(what: &str, mut check: impl AsyncFnMut() -> O) -> O::Value {
    let mut waited = Duration::ZERO;
    loop {
        let why = match check().await.into_result() {
            Ok(value) => return value,
            Err(why) => why,
        };
        // A check may start a process, so a long wait polls less often.
        let interval = (waited / 4).clamp(Duration::from_millis(10), Duration::from_millis(50));
        back_off(what, &why, &mut waited, interval).await;
    }
}

/// Like [`until`], for a synchronous check of memory, which is polled more often.
pub async fn eventually<O: Outcome>(what: &str, mut check: impl FnMut() -> O) -> O::Value {
    let mut waited = Duration::ZERO;
    loop {
        let why = match check().into_result() {
            Ok(value) => return value,
            Err(why) => why,
        };
        back_off(what, &why, &mut waited, Duration::from_millis(2)).await;
    }
}

async fn back_off(what: &str, why: &str, waited: &mut Duration, interval: Duration) {
    assert!(*waited < PROGRESS, "waited {PROGRESS:?} for {what}: {why}");
    *waited += interval;
    sleep(interval).await;
}
