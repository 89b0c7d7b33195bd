//! Exact decimal numbers, as text and as big-endian two's complement.

use crate::error::ValueError;
use crate::limits::DECIMAL_DIGITS_MAX;
use std::fmt;

/// The most bytes that a number with [`DECIMAL_DIGITS_MAX`] digits needs. A digit has less than 10/3 bits.
const BYTES_MAX: usize = DECIMAL_DIGITS_MAX * 10 / 3 / 8 + 1;
/// Conversion processes this many digits at once.
const CHUNK_DIGITS: usize = 9;

/// `digits`, divided by ten to the power of `scale`.
#[derive(Clone, Debug)]
pub(crate) struct Decimal {
    is_negative: bool,
    /// Without leading zeros, so it is empty for zero.
    digits: String,
    scale: i64,
}

impl Decimal {
    /// Parses a JSON number, which may also have a plus sign, leading zeros, or no digits on one side of the point.
    pub fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        Some(Self::new(text.starts_with('-'), &digits, scale))
    }

    /// Reads an unscaled value.
    pub fn from_bytes(bytes: &[u8], scale: i64) -> Result<Self, ValueError> {
        let Some(first) = bytes.first() else {
            return Err(ValueError::new("a decimal has no bytes, but needs at least one; encode zero as 00"));
        };
        let is_negative = first & 0x80 != 0;
        let significant = without_sign_extension(bytes);
        if significant.len() > BYTES_MAX {
            return Err(too_long(format_args!("a decimal of {} bytes", significant.len())));
        }
        let mut magnitude = significant.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }
        let (mut chunks, divisor) = (Vec::new(), 10_u64.pow(CHUNK_DIGITS as u32));
        let mut rest = &mut magnitude[..];
        while let Some(start) = rest.iter().position(|&byte| byte != 0) {
            rest = &mut rest[start..];
            let mut remainder = 0;
            for byte in &mut *rest {
                let dividend = (remainder << 8) | u64::from(*byte);
                (*byte, remainder) = ((dividend / divisor) as u8, dividend % divisor);
            }
            chunks.push(format!("{remainder:0CHUNK_DIGITS$}"));
        }
        chunks.reverse();
        let number = Self::new(is_negative, &chunks.concat(), scale);
        number.check_length(scale)?;
        Ok(number)
    }

    /// The number of digits of an unscaled value. It allocates only for more than 128 bits.
    pub fn count_digits(bytes: &[u8]) -> Result<u64, ValueError> {
        match bytes {
            [first, rest @ ..] if rest.len() < 16 => {
                let number =
                    rest.iter().fold(i128::from(*first as i8), |n, &byte| (n << 8) | i128::from(byte));
                Ok(number.unsigned_abs().checked_ilog10().map_or(0, |log| u64::from(log) + 1))
            }
            _ => Self::from_bytes(bytes, 0).map(|number| number.digits.len() as u64),
        }
    }

    /// The number of digits after the point, as written. It is negative for a number such as `1e3`.
    pub fn scale(&self) -> i64 {
        self.scale
    }

    /// The smallest scale that loses no digit.
    pub fn scale_min(&self) -> i64 {
        match self.digits.trim_end_matches('0').len() {
            0 => i64::MIN,
            length => self.scale - (self.digits.len() - length) as i64,
        }
    }

    /// The number of digits of the unscaled value for a scale of at least [`Self::scale_min`].
    pub fn precision(&self, scale: i64) -> u64 {
        if self.digits.is_empty() { 0 } else { (self.digits.len() as i64 + scale - self.scale) as u64 }
    }

    /// `None` if the number has a fraction or is too large.
    pub fn to_integer(&self) -> Option<i128> {
        if self.scale_min() > 0 || self.precision(0) > u64::from(i128::MAX.ilog10()) {
            return None;
        }
        let magnitude = self.unscaled(0).iter().fold(0, |number, &digit| number * 10 + i128::from(digit));
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// The shortest form of the unscaled value for a scale of at least [`Self::scale_min`].
    pub fn to_bytes(&self, scale: i64) -> Result<Vec<u8>, ValueError> {
        self.check_length(scale)?;
        let digits = self.unscaled(scale);
        let mut bytes = vec![0; digits.len() / 2 + 2];
        for chunk in digits.chunks(CHUNK_DIGITS) {
            let factor = 10_u64.pow(chunk.len() as u32);
            let mut carry = chunk.iter().fold(0, |number, &digit| number * 10 + u64::from(digit));
            for byte in bytes.iter_mut().rev() {
                carry += u64::from(*byte) * factor;
                (*byte, carry) = (carry as u8, carry >> 8);
            }
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        Ok(without_sign_extension(&bytes).to_vec())
    }

    /// Whether both are the same number, regardless of their scales.
    pub fn has_value_of(&self, other: &Self) -> bool {
        (self.is_negative, self.digits.trim_end_matches('0'), self.scale_min())
            == (other.is_negative, other.digits.trim_end_matches('0'), other.scale_min())
    }

    fn new(is_negative: bool, digits: &str, scale: i64) -> Self {
        let digits = digits.trim_start_matches('0').to_owned();
        Self { is_negative: is_negative && !digits.is_empty(), digits, scale }
    }

    fn check_length(&self, scale: i64) -> Result<(), ValueError> {
        match self.precision(scale) {
            digits if digits > DECIMAL_DIGITS_MAX as u64 => {
                Err(too_long(format_args!("a decimal of {digits} digits")))
            }
            _ => Ok(()),
        }
    }

    fn unscaled(&self, scale: i64) -> Vec<u8> {
        let digits = self.digits.bytes().map(|digit| digit - b'0');
        digits.chain(std::iter::repeat(0)).take(self.precision(scale) as usize).collect()
    }
}

/// A JSON number that keeps the scale.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        let digits = if self.digits.is_empty() { "0" } else { &self.digits };
        match usize::try_from(self.scale) {
            Ok(0) => write!(f, "{sign}{digits}"),
            Ok(scale @ ..=DECIMAL_DIGITS_MAX) => {
                let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
                write!(f, "{sign}{whole:0>1}.{fraction:0>scale$}")
            }
            _ => write!(f, "{sign}{digits}e{}", -self.scale),
        }
    }
}

/// The byte that extends the sign of a number to the left.
pub(crate) fn sign_extension(bytes: &[u8]) -> u8 {
    if bytes.first().is_some_and(|first| first & 0x80 != 0) { 0xff } else { 0 }
}

fn without_sign_extension(mut bytes: &[u8]) -> &[u8] {
    while let [first, rest @ ..] = bytes
        && !rest.is_empty()
        && *first == sign_extension(rest)
    {
        bytes = rest;
    }
    bytes
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

fn too_long(what: fmt::Arguments<'_>) -> ValueError {
    ValueError::new(format!("{what} exceeds the limit of {DECIMAL_DIGITS_MAX} digits; store it as a string"))
}
