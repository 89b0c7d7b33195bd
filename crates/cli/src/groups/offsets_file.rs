//! A file of offsets, for `flotilla group seek --to file:F`: a line for each partition.
//!
//! Words stand between spaces, tabs, commas or semicolons, in quotes or not. A first line with names says which column is
//! which, so that what `flotilla group lag GROUP -o csv` prints can be saved, changed in a spreadsheet and read; without it
//! the columns are topic, partition and offset.

use crate::args::INT64_MAX;
use crate::csv::is_separator_hint;
use crate::escape::csv::TEXT_PREFIX;
use flotilla_client::groups::CommitOffset;
use flotilla_types::limits::{GROUP_OFFSETS_MAX, OFFSET_COMMITS_MAX};
use flotilla_types::text::abbreviate;
use flotilla_types::{Offset, PartitionId};
use std::collections::HashSet;

const LINE_MAX_BYTES: usize = 64 << 10;
/// An error quotes its line.
const ERROR_MAX_BYTES: usize = 400;
/// Names of the column with the offset.
const OFFSET: [&str; 4] = ["offset", "committed_offset", "to_offset", "before_offset"];

/// Where topic, partition and offset stand in a line.
#[derive(Clone, Copy, Debug)]
struct Columns {
    topic: usize,
    partition: usize,
    offset: usize,
    /// How many there are.
    count: usize,
}

impl Columns {
    const PLAIN: Self = Self { topic: 0, partition: 1, offset: 2, count: 3 };

    /// By the names in the first line, if it has any.
    fn named(words: &[String]) -> Result<Option<Self>, String> {
        let of = |names: &[&str]| {
            words.iter().position(|word| names.iter().any(|name| word.eq_ignore_ascii_case(name)))
        };
        match (of(&["topic"]), of(&["partition"]), of(&OFFSET)) {
            (Some(topic), Some(partition), Some(offset)) => {
                Ok(Some(Self { topic, partition, offset, count: words.len() }))
            }
            (Some(_), Some(_), None) => {
                Err(format!("missing offset column, expected one of {}", OFFSET.join(", ")))
            }
            _ => Ok(None),
        }
    }
}

/// Parses the file, and returns the selected offsets.
pub(super) fn read(
    text: &str,
    is_selected: impl Fn(&CommitOffset) -> bool,
) -> Result<Vec<CommitOffset>, String> {
    let (mut columns, mut offsets, mut listed) = (None, Vec::new(), HashSet::new());
    for (number, line) in (1..).zip(text.lines()) {
        let invalid = |why: String| format!("line {number}: {}", abbreviate(&why, ERROR_MAX_BYTES));
        if line.len() > LINE_MAX_BYTES {
            return Err(invalid(format!(
                "exceeds the limit of {LINE_MAX_BYTES} bytes; put each partition on its own line"
            )));
        }
        let is_blank = line.chars().all(|c| c.is_whitespace() || matches!(c, ',' | ';' | '"'));
        if is_blank || line.trim_start().starts_with('#') || is_separator_hint(line.as_bytes()) {
            continue;
        }
        if columns.is_none() {
            columns = Columns::named(&words(line, None)).map_err(invalid)?;
            if columns.is_some() {
                continue;
            }
        }
        let columns = *columns.get_or_insert(Columns::PLAIN);
        let offset = one(&words(line, Some(columns.count)), columns)
            .map_err(|why| invalid(format!("{why} in {:?}", line.trim())))?;
        if !listed.insert((offset.topic.clone(), offset.partition)) {
            return Err(invalid(format!("partition {}/{} is listed twice", offset.topic, offset.partition)));
        }
        if is_selected(&offset) {
            offsets.push(offset);
        }
        if offsets.len() > OFFSET_COMMITS_MAX {
            return Err(invalid(format!(
                "exceeds the limit of {OFFSET_COMMITS_MAX} offsets per seek; split the file, or select a part with --topic"
            )));
        }
        if listed.len() > GROUP_OFFSETS_MAX {
            return Err(invalid(format!(
                "exceeds the limit of {GROUP_OFFSETS_MAX} offsets per file; split the file"
            )));
        }
    }
    if listed.is_empty() { Err("the file contains no offsets".to_owned()) } else { Ok(offsets) }
}

/// Rejects an offset that the API cannot represent.
fn check_offset(offset: u64) -> Result<u64, String> {
    if offset > INT64_MAX {
        Err(format!("offset {offset} exceeds the maximum of {INT64_MAX}"))
    } else {
        Ok(offset)
    }
}

fn one(words: &[String], columns: Columns) -> Result<CommitOffset, String> {
    // Spreadsheets may append empty columns.
    if !words.get(columns.count..).is_some_and(|extra| extra.iter().all(String::is_empty)) {
        return Err(format!(
            "found {} fields, expected {}: topic, partition, offset",
            words.len(),
            columns.count
        ));
    }
    let (topic, partition, offset) =
        (&words[columns.topic], &words[columns.partition], &words[columns.offset]);
    // CSV output marks a name that starts with a dash as text.
    let topic = topic.strip_prefix(TEXT_PREFIX).unwrap_or(topic);
    if topic.is_empty() {
        return Err("missing topic".to_owned());
    }
    let partition =
        partition.parse().map_err(|_| format!("{partition:?} is not a valid partition number"))?;
    let offset = offset.parse().map_err(|_| match offset.as_str() {
        "" | "-" => "missing offset (add one, or remove the line)".to_owned(),
        other => format!("{other:?} is not a valid offset, expected digits only"),
    })?;
    Ok(CommitOffset::new(topic, PartitionId(partition), Offset(check_offset(offset)?)))
}

/// The cells of a line. A run of spaces and tabs is one separator, unless the line has the `expected` number of cells
/// only when it is split at each tab.
fn words(line: &str, expected: Option<usize>) -> Vec<String> {
    let is_unquoted = |separator: &char| line.split('"').step_by(2).any(|part| part.contains(*separator));
    if let Some(separator) = [';', ','].into_iter().find(is_unquoted) {
        return split(line, &[separator]);
    }
    let mut words = split(line, &[' ', '\t']);
    words.retain(|word| !word.is_empty());
    if expected.is_none_or(|count| count == words.len()) {
        return words;
    }
    let cells = split(line, &['\t']);
    if expected == Some(cells.len()) { cells } else { words }
}

fn split(line: &str, separators: &[char]) -> Vec<String> {
    let (mut words, mut word, mut quoted) = (Vec::new(), String::new(), false);
    for letter in line.chars() {
        match letter {
            '"' => quoted = !quoted,
            letter if !quoted && separators.contains(&letter) => words.push(std::mem::take(&mut word)),
            letter => word.push(letter),
        }
    }
    words.push(word);
    words.into_iter().map(|word| word.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::{Output, Printer};

    fn seen(text: &str) -> Vec<(String, u32, u64)> {
        let read = read(text, |_| true).unwrap();
        read.into_iter().map(|o| (o.topic, o.partition.get(), o.offset.get())).collect()
    }

    #[test]
    fn one_file_reads_alike_however_it_was_saved() {
        let expected = [("orders".to_owned(), 0, 17), ("orders".to_owned(), 1, 18)];
        for text in [
            "orders 0 17\norders 1 18",
            "orders\t0\t17\r\norders\t1\t18\r\n",
            "topic,partition,offset\n# from yesterday\norders,0,17\norders 1\t18\n\n",
            "  orders , 0 , 17  \n orders,1,18",
            "\"Topic\";\"Partition\";\"Offset\"\r\n\"orders\";\"0\";\"17\"\r\norders;1;18\r\n",
            "Offset,Partition,Topic\n17,0,orders\n18,1,orders\n",
            "group_id,topic,partition,committed_offset,end_offset,lag\n\"a, b\",orders,0,17,20,3\ng,orders,1,18,20,2\n",
            ",,\norders,0,17,,\n\"\",\"\",\"\"\norders,1,18,,\n,,\n",
            "sep=;\norders;0;17\n;;\norders;1;18\n",
            "note,topic,partition,offset\n\"a; b\",orders,0,17\n,orders,1,18\n",
            "note\ttopic\tpartition\toffset\na b\torders\t0\t17\n\torders\t1\t18\n",
        ] {
            for (variant, bytes) in crate::saved_files::saved_variants(text) {
                assert_eq!(
                    seen(&flotilla_types::text::decode(&bytes).unwrap()),
                    expected,
                    "{text:?}, {variant}"
                );
            }
        }
    }

    #[test]
    fn names_that_csv_output_marks_as_text_are_read_back() {
        let printer = Printer::new(Output::Csv, &crate::groups::lag::PARTITION).unwrap();
        let row =
            serde_json::json!({ "group_id": "-g", "topic": "-t", "partition": 0, "committed_offset": 17 });
        let text = printer.list_text(&[row]).unwrap();
        assert!(text.contains("\n'-g,'-t,0,17,"), "{text}");
        assert_eq!(seen(&text), [("-t".to_owned(), 0, 17)]);
    }

    #[test]
    fn parsing_stops_at_the_first_offset_beyond_a_limit() {
        let lines: Vec<String> = (0..300_000).map(|partition| format!("t,{partition},0")).collect();
        let is_selected = |offset: &CommitOffset| offset.partition.get() < 10_000;
        assert_eq!(read(&lines[..10_001].join("\n"), is_selected).unwrap().len(), 10_000);
        let text = lines.join("\n");
        assert!(read(&text, |_| true).unwrap_err().starts_with("line 10001: exceeds the limit of 10000 "));
        assert!(
            read(&text, is_selected).unwrap_err().starts_with("line 200001: exceeds the limit of 200000 ")
        );
    }

    #[test]
    fn slips_are_named_with_their_line() {
        for (text, why) in [
            ("orders 0 17\norders 1", "line 2: found 2 fields"),
            ("orders 0 -1", "\"-1\" is not a valid offset"),
            ("orders 0 1.8E+12", "digits only"),
            ("topic;partition;offset\norders;0;17,5", "line 2"),
            ("group_id,topic,partition,committed_offset,lag\ng,orders,0,,5", "missing offset (add one"),
            ("topic,partition,lag\norders,0,5", "missing offset column, expected one of offset"),
            ("orders 0 1\norders 0 2", "twice"),
            ("orders 0 9223372036854775808", "exceeds the maximum of 9223372036854775807"),
            (&"x".repeat(LINE_MAX_BYTES), "bytes omitted"),
            (&",".repeat(LINE_MAX_BYTES + 1), "line 1: exceeds the limit of 65536 bytes"),
            ("# nothing", "no offsets"),
        ] {
            let error = read(text, |_| true).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
