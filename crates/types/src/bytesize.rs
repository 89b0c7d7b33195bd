//! Human-readable sizes: `64MiB`, `1GiB`, `500` or `64 mib`.

use std::fmt;

/// A number of bytes in configuration and on the command line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

const UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl ByteSize {
    /// The size as a `usize`.
    pub const fn get(self) -> usize {
        self.0 as usize
    }
}

impl std::str::FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let plain = text.trim().to_ascii_lowercase().replace('_', "");
        let (digits, unit) = UNITS
            .into_iter()
            .find_map(|(name, unit)| Some((plain.strip_suffix(&name.to_ascii_lowercase())?, unit)))
            .unwrap_or((plain.as_str(), 1));
        let number: Option<u64> = digits.trim().parse().ok();
        number
            .and_then(|n| n.checked_mul(unit))
            .map(Self)
            .ok_or_else(|| format!("size {text:?} is not a number with B, KiB, MiB, GiB or TiB"))
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, unit) = UNITS
            .into_iter()
            .find(|(_, unit)| self.0 >= *unit && self.0.is_multiple_of(*unit))
            .unwrap_or(("B", 1));
        write!(f, "{}{name}", self.0 / unit)
    }
}

impl serde::Serialize for ByteSize {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for ByteSize {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = ByteSize;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a size such as 64MiB or a number of bytes")
            }
            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<ByteSize, E> {
                text.parse().map_err(E::custom)
            }
            fn visit_u64<E>(self, bytes: u64) -> Result<ByteSize, E> {
                Ok(ByteSize(bytes))
            }
            fn visit_i64<E: serde::de::Error>(self, bytes: i64) -> Result<ByteSize, E> {
                u64::try_from(bytes).map(ByteSize).map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_as_they_print() {
        for text in ["0B", "1B", "64MiB", "1GiB", "1025B", "3KiB"] {
            assert_eq!(text.parse::<ByteSize>().unwrap().to_string(), text);
        }
        assert_eq!("500".parse(), Ok(ByteSize(500)));
        for (typed, meant) in
            [("1gib", "1GiB"), (" 10 MIB ", "10MiB"), ("10_000 b", "10000B"), ("1_024", "1KiB")]
        {
            assert_eq!(typed.parse::<ByteSize>(), meant.parse(), "{typed}");
        }
        for bad in ["", "MiB", "1.5GiB", "-1", "99999999999TiB", "1MB", "10 mb", "64M"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad}");
        }
    }
}
