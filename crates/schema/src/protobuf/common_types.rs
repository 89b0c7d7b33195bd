//! Declarations of the types that Confluent's serializers import without registering them.
//!
//! They are not part of a schema's fingerprint, so a declaration may only be extended.

const FILES: &[(&str, &str)] = &[
    (
        "google/type/calendar_period.proto",
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3;
         MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    (
        "google/type/color.proto",
        "import 'google/protobuf/wrappers.proto'; message Color { float red = 1; float green = 2;
         float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime.proto",
        "import 'google/protobuf/duration.proto'; message DateTime { int32 year = 1; int32 month = 2;
         int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
         oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
         message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "google/type/dayofweek.proto",
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3;
         THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("google/type/decimal.proto", "message Decimal { string value = 1; }"),
    (
        "google/type/expr.proto",
        "message Expr { string expression = 1; string title = 2; string description = 3;
         string location = 4; }",
    ),
    ("google/type/fraction.proto", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval.proto",
        "import 'google/protobuf/timestamp.proto';
         message Interval { google.protobuf.Timestamp start_time = 1;
         google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"),
    (
        "google/type/localized_text.proto",
        "message LocalizedText { string text = 1; string language_code = 2; }",
    ),
    (
        "google/type/money.proto",
        "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "google/type/month.proto",
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5;
         JUNE = 6; JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
    (
        "google/type/phone_number.proto",
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
         oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "google/type/postal_address.proto",
        "message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3;
         string postal_code = 4; string sorting_code = 5; string administrative_area = 6;
         string locality = 7; string sublocality = 8; repeated string address_lines = 9;
         repeated string recipients = 10; string organization = 11; }",
    ),
    (
        "google/type/quaternion.proto",
        "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
    ),
    (
        "google/type/timeofday.proto",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
    (
        "confluent/meta.proto",
        "import 'google/protobuf/descriptor.proto'; message Meta { string doc = 1;
         map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
         message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
         extend google.protobuf.FileOptions { Meta file_meta = 1088; }
         extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
         extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
         extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
         extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    (
        "confluent/type/decimal.proto",
        "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    ("confluent/type/variant.proto", "message Variant { bytes metadata = 1; bytes value = 2; }"),
    ("confluent/types/decimal.proto", "import public 'confluent/type/decimal.proto';"),
];

/// The text of a built-in file. Its package is named after its directory.
pub(super) fn file(path: &str) -> Option<String> {
    let (_, declarations) = FILES.iter().find(|(known, _)| *known == path)?;
    let package = path.rsplit_once('/')?.0.replace('/', ".");
    Some(format!("syntax = 'proto3'; package {package}; {declarations}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Format, Reference, Schema};

    #[test]
    fn every_file_can_be_imported_from_text_and_from_a_descriptor() {
        let imports: Vec<_> = FILES.iter().map(|(path, _)| format!("import '{path}';")).collect();
        let options = "(confluent.field_meta) = { tags: 'PII', params: [{ key: 'scale', value: '2' }] }";
        let text = format!(
            "syntax = 'proto3'; {} message A {{ confluent.type.Decimal a = 1 [{options}]; }}",
            imports.concat()
        );
        let schema = Schema::parse(Format::Protobuf, &text, &[]).unwrap();
        let decoded = Schema::parse(Format::Protobuf, &schema.descriptor("a").unwrap(), &[]).unwrap();
        assert_eq!(schema.fingerprint(), decoded.fingerprint());
    }

    #[test]
    fn the_descriptor_of_every_well_known_file_can_be_registered() {
        use base64::prelude::{BASE64_STANDARD, Engine};
        for file in prost_reflect::DescriptorPool::global().files() {
            let encoded = BASE64_STANDARD.encode(file.encode_to_vec());
            let schema = Schema::parse(Format::Protobuf, &encoded, &[]).unwrap();
            let stored = Schema::parse(Format::Protobuf, schema.normalized(), &[]).unwrap();
            assert_eq!(schema.fingerprint(), stored.fingerprint(), "{}", file.name());
        }
    }

    #[test]
    fn a_reference_replaces_a_built_in_file() {
        let text = "syntax = 'proto3'; import 'google/type/date.proto'; message A { Own a = 1; }";
        let own = Reference { name: "google/type/date.proto", definition: "message Own {}" };
        assert!(Schema::parse(Format::Protobuf, text, &[]).is_err());
        Schema::parse(Format::Protobuf, text, &[own]).unwrap();
    }
}
