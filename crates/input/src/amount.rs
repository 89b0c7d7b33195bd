//! Parsers of durations and sizes that the API can represent.

use flotilla_types::bytesize::ByteSize;
use std::time::Duration;

/// The longest duration. Added to the current time, it is still a valid timestamp.
const DURATION_MAX: Duration = Duration::from_secs(1_000_000 * 86_400);
const INT64_MAX: u64 = i64::MAX as u64;

/// Reads `500ms`, `30s`, `10m`, `12h`, `7d`.
pub fn duration(text: &str) -> Result<Duration, String> {
    match flotilla_types::duration::parse(text)? {
        time if time > DURATION_MAX => {
            Err(format!("expected at most {}", flotilla_types::duration::format(DURATION_MAX)))
        }
        time => Ok(time),
    }
}

/// Like [`duration`], for options that cannot work with zero.
pub fn positive_duration(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if time.is_zero() {
        Err("expected a positive duration, such as 500ms or 10s".to_owned())
    } else {
        Ok(time)
    }
}

/// Reads `64MiB`, `1GiB`, `500`.
pub fn size(text: &str) -> Result<ByteSize, String> {
    let size: ByteSize = text.parse()?;
    if size.0 > INT64_MAX { Err(format!("expected less than {}", ByteSize(INT64_MAX + 1))) } else { Ok(size) }
}
