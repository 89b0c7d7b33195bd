//! Exact counts.

/// A count with thousands separators, such as `12,345`.
pub(crate) fn number(count: u64) -> String {
    if count < 1000 { count.to_string() } else { format!("{},{:03}", number(count / 1000), count % 1000) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_count_keeps_every_digit() {
        let expected = ["0", "999", "1,005", "18,446,744,073,709,551,615"];
        assert_eq!([0, 999, 1005, u64::MAX].map(super::number), expected);
    }
}
