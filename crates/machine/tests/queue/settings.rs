//! The settings of a group, and the command that skips the records that its filter excludes.

use super::world::{FIRST, World, failed, group};
use flotilla_machine::queue::{
    Cause, Command, End, OldCommand, Outcome, Policy, Setting, Settings, Settlement,
};
use flotilla_machine::{Command as Entry, level};
use flotilla_types::{FeatureLevel, Offset};

fn filter(text: &str) -> Setting {
    Setting::Filter(Some(text.to_owned()))
}

fn create(setting: Setting) -> Command {
    let settings = Settings::default().with(&[setting]);
    Command::Old(OldCommand::Create {
        group: group(),
        settings,
        policy: Policy::default(),
        paused_until: None,
        now: 2,
    })
}

fn update(setting: Setting) -> Command {
    Command::Old(OldCommand::Update { group: group(), changes: vec![setting], now: 2 })
}

fn skip(filter_hash: u64, from: u64, to: u64) -> Command {
    Command::Skip { group: group(), filter_hash, ranges: vec![(Offset(from), Offset(to))], now: 2 }
}

#[test]
fn encodings_are_stable() {
    let number = |value: u64| value.to_le_bytes().to_vec();
    let configure =
        Command::Old(OldCommand::Configure { group: group(), policy: Some(Policy::default()), now: 2 });
    let configure = Entry::Queue(configure).encode();
    let policy = configure[8..configure.len() - 8].to_vec();
    let one = || vec![1, 0, 0, 0];
    for (command, kind, fields) in [
        (create(filter("f")), 119, vec![one(), vec![1, 1], one(), vec![b'f'], policy.clone(), vec![0]]),
        (update(Setting::Filter(None)), 120, vec![one(), vec![1, 0]]),
        (
            update(Setting::MaxRate("9/m".parse().ok())),
            120,
            vec![one(), vec![2, 1, 9, 0, 0, 0], number(60), vec![0; 4]],
        ),
        (
            create(Setting::Canary("1%".parse().ok())),
            119,
            vec![one(), vec![3, 1, 100, 0, 0, 0], policy, vec![0]],
        ),
        (skip(9, 3, 5), 121, vec![number(9), one(), number(3), number(5)]),
    ] {
        let command = Entry::Queue(command);
        let expected = [vec![1, kind, 1, 0, 0, 0, b'g'], fields.concat(), number(2)].concat();
        assert_eq!(command.encode().to_vec(), expected);
        assert_eq!(level::of_command(&expected), FeatureLevel::OLDEST);
        assert_eq!(Entry::decode(&expected), Ok(command));
    }
}

#[test]
fn only_an_update_or_a_deletion_changes_the_settings() {
    let mut world = World::new(1, Policy::default());
    let configure =
        || Command::Old(OldCommand::Configure { group: group(), policy: Some(Policy::default()), now: 2 });
    let delete = || Command::Delete { group: group(), now: 2 };
    for (commands, expected) in [
        (vec![create(filter("a"))], None),
        (vec![update(filter("b")), update(Setting::MaxRate("9/m".parse().ok())), configure()], Some("b")),
        (vec![delete(), configure()], None),
        (vec![delete(), create(filter("c"))], Some("c")),
        (vec![update(Setting::Filter(None))], None),
    ] {
        for command in commands {
            world.tell(command);
        }
        assert_eq!(world.queue().settings().filter.as_deref(), expected);
    }
}

#[test]
fn a_skip_requires_the_current_filter_and_loses_no_dead_letter() {
    let mut world = World::new(8, Policy::default());
    let rejected = End::Rejected { cause: Cause::Rejected, reason: String::new(), delivered_at: None };
    for (offset, how) in [(1, rejected), (2, failed("no")), (4, End::Acknowledged), (5, End::Acknowledged)] {
        world.end(offset, FIRST, how).unwrap();
    }
    world.settle(Settlement::Reopen { offset: Offset(4) }).unwrap();
    world.tell(update(filter("a")));
    let hash = flotilla_machine::queue::filter_hash(world.queue().settings()).unwrap();
    for (command, records) in [(skip(!hash, 0, 8), 0), (skip(hash, 8, 0), 0), (skip(hash, 0, u64::MAX), 5)] {
        assert_eq!(world.tell(command), Outcome::Skipped { records });
    }
    world.append(1);
    assert_eq!(world.open(), [1, 4, 8]);
}
