//! A file of offsets, for `flotilla group seek --to file:F`: a line for each partition.
//!
//! Words stand between spaces, tabs, commas or semicolons, in quotes or not. A first line with names says which column is
//! which, so that what `flotilla group lag GROUP -o csv` prints can be saved, changed in a spreadsheet and read; without it
//! the columns are topic, partition and offset.

use crate::escape::csv::TEXT_PREFIX;
use flotilla_client::groups::CommitOffset;
use flotilla_types::{Offset, PartitionId};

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

/// Reads the file.
pub(super) fn read(text: &str) -> Result<Vec<CommitOffset>, String> {
    let mut columns = None;
    let mut offsets = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let words = words(line);
        let place = match columns {
            Some(columns) => columns,
            None => match Columns::named(&words).map_err(|why| format!("line {number}: {why}"))? {
                Some(named) => {
                    columns = Some(named);
                    continue;
                }
                None => *columns.insert(Columns::PLAIN),
            },
        };
        let offset = one(&words, place).map_err(|why| format!("line {number}: {why} in {line:?}"))?;
        let is_double =
            |known: &CommitOffset| known.topic == offset.topic && known.partition == offset.partition;
        if offsets.iter().any(is_double) {
            return Err(format!(
                "line {number}: partition {}/{} is listed twice",
                offset.topic, offset.partition
            ));
        }
        offsets.push(offset);
    }
    if offsets.is_empty() { Err("the file contains no offsets".to_owned()) } else { Ok(offsets) }
}

fn one(words: &[String], columns: Columns) -> Result<CommitOffset, String> {
    if words.len() != columns.count {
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
    Ok(CommitOffset::new(topic, PartitionId(partition), Offset(offset)))
}

/// The words of a line. Between commas and semicolons one may be empty, between blanks none is.
fn words(line: &str) -> Vec<String> {
    let separators: &[char] = match line {
        line if line.contains(';') => &[';'],
        line if line.contains(',') => &[','],
        _ => &[' ', '\t'],
    };
    let (mut words, mut word, mut quoted) = (Vec::new(), String::new(), false);
    for letter in line.chars() {
        match letter {
            '"' => quoted = !quoted,
            letter if !quoted && separators.contains(&letter) => words.push(std::mem::take(&mut word)),
            letter => word.push(letter),
        }
    }
    words.push(word);
    let words = words.into_iter().map(|word| word.trim().to_owned());
    if separators.contains(&' ') { words.filter(|word| !word.is_empty()).collect() } else { words.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::{Output, Printer};

    fn seen(text: &str) -> Vec<(String, u32, u64)> {
        let read = read(text).unwrap();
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
        ] {
            assert_eq!(seen(text), expected, "{text}");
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
    fn slips_are_named_with_their_line() {
        for (text, why) in [
            ("orders 0 17\norders 1", "line 2: found 2 fields"),
            ("orders 0 -1", "\"-1\" is not a valid offset"),
            ("orders 0 1.8E+12", "digits only"),
            ("topic;partition;offset\norders;0;17,5", "line 2"),
            ("group_id,topic,partition,committed_offset,lag\ng,orders,0,,5", "missing offset (add one"),
            ("topic,partition,lag\norders,0,5", "missing offset column, expected one of offset"),
            ("orders 0 1\norders 0 2", "twice"),
            ("# nothing", "no offsets"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
