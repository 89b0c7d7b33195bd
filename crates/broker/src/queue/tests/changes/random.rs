//! Random changes on three nodes at once. Nothing disappears or becomes readable, unless a confirmed effect has named it.

use super::world::{self, Inventory, change, key};
use super::{TABLE, is_unconfirmed};
use crate::testing::administrator;
use crate::{Broker, Change};
use flotilla_types::effect::{Confirm, Effect, EffectKind};
use flotilla_types::random::{Random, Seeded};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

const SEEDS: u64 = 8;
const ROUNDS: usize = 4;
const CHANGES_PER_ROUND: usize = 6;

/// Returns the effects of the change, or `None` if it was refused.
async fn attempt(broker: &Broker, line: &str, random: &Seeded) -> Option<Vec<Effect>> {
    let context = administrator();
    let mut confirmed = broker.change(&context, change(line), Confirm::DryRun).await.ok()?.effects;
    tokio::time::sleep(Duration::from_millis(random.below(4))).await;
    let confirm = match random.below(4) {
        0 => {
            confirmed.clear();
            Confirm::Nothing
        }
        1 => {
            confirmed.retain(|_| random.below(2) == 0);
            Confirm::of(&confirmed)
        }
        _ => Confirm::of(&confirmed),
    };
    let effects = match broker.change(&context, change(line), confirm).await {
        Ok(changed) => changed.effects,
        Err(error) if is_unconfirmed(&error) => return None,
        // A concurrent deletion can fail a change after its write.
        Err(_) => return Some(confirmed),
    };
    for effect in effects.iter().filter(|effect| effect.needs_confirmation) {
        assert!(confirmed.iter().any(|of| of.id == effect.id), "{line}: {effect}");
    }
    Some(effects)
}

#[tokio::test(start_paused = true)]
async fn nothing_disappears_or_becomes_readable_unless_a_confirmed_effect_names_it() {
    let mut lines: Vec<&str> = TABLE.iter().flat_map(|(lines, _)| lines.iter().copied()).collect();
    // A new queue on an old topic gives concurrent changes something that their dry runs have not seen.
    lines.extend(
        ["create-queue late topic=ledger", "create-queue later topic=events", "undeny jobs"].repeat(2),
    );
    let (mut losses, mut refusals) = (0, 0);
    for seed in 0..SEEDS {
        let (cluster, random) = (world::start(3).await, Seeded::new(seed));
        let (mut before, mut named) = (Inventory::of(&cluster).await, BTreeSet::new());
        for _ in 0..ROUNDS {
            let chosen: Vec<&str> =
                (0..CHANGES_PER_ROUND).map(|_| lines[random.below(lines.len() as u64) as usize]).collect();
            let attempts = chosen.iter().zip(cluster.ids().into_iter().cycle());
            let results =
                join_all(attempts.map(|(line, node)| attempt(cluster.broker(node), line, &random))).await;
            refusals += results.iter().filter(|result| result.is_none()).count();
            // A lower retention deletes held records later, once their jobs are gone.
            named.retain(|(kind, ..): &world::Key| *kind == EffectKind::Records);
            named.extend(results.iter().flatten().flatten().map(key));
            let after = Inventory::of(&cluster).await;
            for lost in after.losses_since(&before).into_keys() {
                assert!(
                    named.contains(&lost),
                    "seed {seed}: {lost:?} after {chosen:#?}, which named {named:?}"
                );
                losses += 1;
            }
            for name in after.exposed_since(&before) {
                let is_lifted = |(line, result): (&&str, &Option<Vec<Effect>>)| {
                    let ends_protection =
                        result.iter().flatten().any(|effect| effect.kind == EffectKind::Protection);
                    let subject = line.split(' ').nth(1).unwrap();
                    ends_protection
                        && name.starts_with(subject)
                        && matches!(change(line), Change::Acls(_) | Change::UpdateTopic(_))
                };
                assert!(
                    chosen.iter().zip(&results).any(is_lifted),
                    "seed {seed}: {name} is readable after {chosen:#?}"
                );
            }
            before = after;
        }
    }
    assert!(losses > 20 && refusals > 20, "{losses} losses, {refusals} refusals");
}
