//! Sequences of variable-length integers (LEB128).

pub(super) fn put(bytes: &mut Vec<u8>, numbers: &[u64]) {
    for number in numbers {
        let mut rest = *number;
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
    }
}

/// Ignores an incomplete number at the end, and the bits that exceed 64.
pub(super) fn decode(bytes: &[u8]) -> Vec<u64> {
    let (mut numbers, mut number, mut shift) = (Vec::new(), 0, 0);
    for byte in bytes {
        if shift < u64::BITS {
            number |= u64::from(*byte & 0x7f) << shift;
            shift += 7;
        }
        if *byte < 0x80 {
            numbers.push(number);
            (number, shift) = (0, 0);
        }
    }
    numbers
}
