//! Checks saved histories: `flotilla-check-history FILE...`. Each finding comes with the operations it is about.
//! A file that ends in `.queue.json` has the deliveries of a queue group instead.
//!
//! Exit code 0 = nothing found, 1 = something found, 2 = a file is no history.

use flotilla_tests::checkers;
use flotilla_tests::digest::Digest;
use flotilla_tests::explain::{explain, line};
use flotilla_tests::history::Event;
use flotilla_tests::leases::{self, DeadLetter, Delivery, Facts, Settlement};
use flotilla_tests::queue::Place;
use serde::Deserialize;
use std::io::{BufRead, BufReader};
use std::process::ExitCode;

fn main() -> ExitCode {
    let files: Vec<String> = std::env::args().skip(1).collect();
    if files.is_empty() {
        eprintln!("which histories? flotilla-check-history FILE...");
        return ExitCode::from(2);
    }
    let mut worst = 0;
    for file in files {
        match if file.ends_with(".queue.json") { check_queue(&file) } else { check(&file) } {
            Ok(findings) => worst = worst.max(u8::from(findings > 0)),
            Err(why) => {
                eprintln!("{file}: {why}");
                worst = 2;
            }
        }
    }
    ExitCode::from(worst)
}

fn check(file: &str) -> Result<usize, String> {
    let open = std::fs::File::open(file).map_err(|error| error.to_string())?;
    let mut events: Vec<Event> = Vec::new();
    for (number, text) in BufReader::new(open).lines().enumerate() {
        let text = text.map_err(|error| error.to_string())?;
        let event = serde_json::from_str(&text).map_err(|error| format!("line {}: {error}", number + 1))?;
        events.push(event);
    }
    let digest = Digest::of(&events);
    let mut findings = 0;
    println!("{file}: {} events", events.len());
    for (name, rule) in checkers::ALL {
        let found = rule(&digest);
        println!(
            "  {name}: {}",
            if found.is_empty() { "nothing found".into() } else { found.len().to_string() }
        );
        findings += found.len();
        for finding in found.iter().take(10) {
            println!("    {finding}");
            for event in explain(finding, &events) {
                println!("      {}", line(finding, event));
            }
        }
    }
    Ok(findings)
}

/// What a client without delivery ids and terms can observe of [`Facts`].
#[derive(Deserialize)]
struct ObservedQueue {
    records: Vec<(Place, u64)>,
    max_deliveries: u32,
    deliveries: Vec<ObservedDelivery>,
    dead_letters: Vec<DeadLetter>,
}

#[derive(Deserialize)]
struct ObservedDelivery {
    place: Place,
    value: u64,
    delivery_count: u32,
    asked: u64,
    received: u64,
    settlements: Vec<Settlement>,
}

fn check_queue(file: &str) -> Result<usize, String> {
    let text = std::fs::read(file).map_err(|error| error.to_string())?;
    let queue: ObservedQueue = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
    let deliveries = queue.deliveries.into_iter().enumerate().map(|(index, observed)| {
        let ObservedDelivery { place, value, delivery_count, asked, received, settlements } = observed;
        let id = index.to_string().into();
        Delivery {
            place,
            value,
            id,
            delivery_count,
            acquire_count: delivery_count,
            asked,
            received,
            term: None,
            until: received,
            settlements,
        }
    });
    let facts = Facts {
        records: queue.records.into_iter().collect(),
        max_deliveries: queue.max_deliveries,
        deliveries: deliveries.collect(),
        dead_letters: queue.dead_letters,
        ..Facts::default()
    };
    println!("{file}: {} deliveries of {} records", facts.deliveries.len(), facts.records.len());
    let findings = leases::check(&facts);
    findings.iter().for_each(|finding| println!("  {finding}"));
    Ok(findings.len())
}
