//! Converts a certificate subject, as openssl, keytool or Windows print it, to the likely principal.

/// The attributes that a principal contains by keyword.
const KEYWORDS: [&str; 9] = ["CN", "C", "L", "ST", "STREET", "O", "OU", "UID", "DC"];

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const IA5_STRING: u8 = 0x16;

/// The attributes that a principal contains as DER in hex: their names, OID and usual string type.
const ENCODED: [(&[&str], &str, u8); 10] = [
    (&["EMAILADDRESS", "EMAIL", "E"], "1.2.840.113549.1.9.1", IA5_STRING),
    (&["SN", "SURNAME"], "2.5.4.4", UTF8_STRING),
    (&["SERIALNUMBER"], "2.5.4.5", PRINTABLE_STRING),
    (&["TITLE", "T"], "2.5.4.12", UTF8_STRING),
    (&["DESCRIPTION"], "2.5.4.13", UTF8_STRING),
    (&["BUSINESSCATEGORY"], "2.5.4.15", UTF8_STRING),
    (&["POSTALCODE"], "2.5.4.17", UTF8_STRING),
    (&["GN", "GIVENNAME"], "2.5.4.42", UTF8_STRING),
    (&["DNQUALIFIER"], "2.5.4.46", PRINTABLE_STRING),
    (&["ORGANIZATIONIDENTIFIER"], "2.5.4.97", UTF8_STRING),
];

/// Returns the likely principal, or `None` if `text` is not a subject.
pub(super) fn normalize(text: &str) -> Option<String> {
    let from_openssl = strip_prefix(text, "subject=").or_else(|| strip_prefix(text, "subject:"));
    let text = from_openssl.or_else(|| strip_prefix(text, "owner:")).unwrap_or(text).trim();
    let parts = text.strip_prefix('/').map_or_else(|| split(text, ','), |rest| split(rest, '/'));
    let rdn =
        |part: &str| Some(split(part, '+').into_iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    let mut rdns =
        parts.iter().map(|part| rdn(part).or_else(|| attribute(part))).collect::<Option<Vec<_>>>()?;
    if !rdns.iter().any(|rdn| rdn.split('=').next().is_some_and(|name| KEYWORDS.contains(&name))) {
        return None;
    }
    // Except in its RFC 2253 format, openssl prints the attributes in the opposite order.
    let is_spaced = parts.iter().any(|part| part.starts_with(' '));
    let starts_broad = ["C=", "O=", "DC="].iter().any(|start| rdns[0].starts_with(start));
    if text.starts_with('/')
        || (is_spaced && (from_openssl.is_some() || starts_broad || text.contains(" = ")))
    {
        rdns.reverse();
    }
    Some(rdns.join(","))
}

/// Whether the attributes of one name are a subset of the other's, in any order. A plain name counts as a common name.
pub(super) fn is_related(one: &str, other: &str) -> bool {
    let is_subset = |part: &str, whole: &str| {
        let whole = split(whole, ',');
        split(part, ',')
            .into_iter()
            .all(|rdn| whole.iter().any(|other| *other == rdn || other.strip_prefix("CN=") == Some(rdn)))
    };
    is_subset(one, other) || is_subset(other, one)
}

/// Strips a prefix in any case.
pub(super) fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.split_at_checked(prefix.len())
        .filter(|(start, _)| start.eq_ignore_ascii_case(prefix))
        .map(|(_, rest)| rest)
}

fn attribute(text: &str) -> Option<String> {
    let (name, value) = text.split_once('=')?;
    let (name, value) = (name.trim().to_ascii_uppercase(), value.trim());
    let value = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
    if let Some((_, oid, tag)) = ENCODED.iter().find(|(names, ..)| names.contains(&name.as_str())) {
        let value = value.replace('\\', "");
        let long_form = if value.len() < 0x80 { "" } else { "81" };
        let digits: Vec<String> = value.bytes().map(|byte| format!("{byte:02x}")).collect();
        return Some(format!("{oid}=#{tag:02x}{long_form}{:02x}{}", value.len(), digits.concat()));
    }
    let name = match name.as_str() {
        "S" => "ST",
        "COMMONNAME" => "CN",
        name if KEYWORDS.contains(&name) || name.starts_with(['0', '1', '2']) => name,
        _ => return Some(format!("<OID of {name}>=#<hex>")),
    };
    let escape = |value: String, special: char| split(&value, special).join(&format!("\\{special}"));
    Some(format!("{name}={}", [',', '+', ';', '<', '>'].into_iter().fold(value.to_owned(), escape)))
}

/// Splits at each separator that is neither escaped nor quoted.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut is_escaped, mut is_quoted) = (false, false);
    text.split(|character: char| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_escaped = character == '\\';
        is_quoted ^= character == '"';
        character == separator && !is_quoted
    })
    .collect()
}
