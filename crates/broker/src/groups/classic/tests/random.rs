//! Cooperative clients join, leave and crash concurrently while the coordinator's leader changes.
//!
//! The metadata of a member is the list of tasks that it owns. A task moves only after its owner has revoked it.

use super::*;
use flotilla_types::random::{Random, Seeded};
use flotilla_types::{InstanceId, MemberId};
use parking_lot::Mutex;
use std::collections::BTreeMap;

const CLIENTS: usize = 5;
const TASKS: u8 = 10;

#[derive(Default)]
struct History {
    has_faults: bool,
    /// The client that received each task in each generation.
    owners: BTreeMap<(i32, u8), usize>,
    /// The highest generation that any client has joined.
    generation: i32,
    /// The generation and the tasks of each client whose last heartbeat succeeded.
    stable: BTreeMap<usize, (i32, Bytes)>,
}

struct Client {
    number: usize,
    identity: Identity,
    owned: Bytes,
    must_join: bool,
    history: Arc<Mutex<History>>,
}

impl Client {
    async fn run(mut self, brokers: Vec<Arc<Broker>>, random: Seeded) {
        let mut node = 0;
        loop {
            sleep(Duration::from_millis(random.below(200))).await;
            let broker = &brokers[node % brokers.len()];
            let has_faults = self.history.lock().has_faults;
            if has_faults && random.below(40) == 0 {
                // Some restarts are crashes, which leave a member behind.
                if self.identity.instance.is_none() && random.below(4) > 0 {
                    leave(broker, &self.identity.member).await.ok();
                }
                self.identity.member.clear();
                (self.owned, self.must_join) = (Bytes::new(), true);
            }
            let result = if self.must_join { self.rebalance(broker).await } else { self.work(broker).await };
            match result {
                Ok(()) => {}
                Err(Error::MemberIdRequired(id)) => self.identity.member = id.to_string(),
                Err(Error::Membership(RebalanceInProgress | IllegalGeneration)) => self.must_join = true,
                Err(Error::Other(_)) => node += 1,
                Err(error) => panic!("live client {} was rejected: {error}", self.number),
            }
        }
    }

    async fn rebalance(&mut self, broker: &Broker) -> Result<(), Error> {
        self.history.lock().stable.remove(&self.number);
        let request = Join {
            instance: self.identity.instance.clone(),
            protocols: vec![("cooperative".to_owned(), self.owned.clone())],
            require_member_id: true,
            ..join_request(&self.identity.member)
        };
        let known = self.history.lock().generation;
        let joined = join(broker, request).await?;
        assert!(joined.generation >= known);
        (self.identity.member, self.identity.generation) = (joined.member.to_string(), joined.generation);
        {
            let mut history = self.history.lock();
            history.generation = history.generation.max(joined.generation);
        }
        let assigned = sync_with(broker, self.identity.clone(), assign(&joined)).await?;
        for task in &assigned {
            let owner = *self.history.lock().owners.entry((joined.generation, *task)).or_insert(self.number);
            assert_eq!(owner, self.number, "task {task} has two owners in generation {}", joined.generation);
        }
        // The leader also joins again, because the owner of a withheld task may have restarted instead of revoking it.
        let withheld = !joined.members.is_empty()
            && (joined.skip_assignment
                || assign(&joined).iter().map(|(_, tasks)| tasks.len()).sum::<usize>() < usize::from(TASKS));
        self.must_join = withheld || self.owned.iter().any(|task| !assigned.contains(task));
        self.owned = assigned;
        Ok(())
    }

    async fn work(&self, broker: &Broker) -> Result<(), Error> {
        let (known, generation) = (self.history.lock().generation, self.identity.generation);
        commit(broker, self.identity.clone(), offset_commit("orders", 0, i64::from(generation))).await?;
        assert!(generation >= known, "a commit of a past generation succeeded");
        broker.classic_heartbeat(&context(), &group(), &self.identity).await?;
        self.history.lock().stable.insert(self.number, (generation, self.owned.clone()));
        Ok(())
    }
}

/// Round robin, without the tasks that another member still owns.
fn assign(joined: &Joined) -> Vec<(String, Bytes)> {
    let mut assignments: BTreeMap<&MemberId, Vec<u8>> = BTreeMap::new();
    for (task, target) in (0..TASKS).zip(joined.members.iter().cycle()) {
        if joined.members.iter().all(|other| other.id == target.id || !other.metadata.contains(&task)) {
            assignments.entry(&target.id).or_default().push(task);
        }
    }
    assignments.into_iter().map(|(id, tasks)| (id.to_string(), Bytes::from(tasks))).collect()
}

async fn run(seed: u64) {
    println!("seed {seed}");
    let (cluster, random) = (start_cluster().await, Seeded::new(seed));
    let history = Arc::new(Mutex::new(History { has_faults: true, ..History::default() }));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let instance = (number < 2).then(|| InstanceId::new(&format!("i{number}")).unwrap());
        let identity = Identity { instance, ..no_member() };
        let client =
            Client { number, identity, owned: Bytes::new(), must_join: true, history: history.clone() };
        clients.spawn(client.run(cluster.brokers().cloned().collect(), Seeded::new(random.bits())));
    }
    for _ in 0..10 {
        sleep(Duration::from_millis(random.below(14_000))).await;
        let (current, next) = (leader(&cluster).await, cluster.another(&group()).await);
        if random.below(2) == 0 {
            cluster.silence(current.core.node());
            sleep(Duration::from_millis(random.below(3_000))).await;
            cluster.end_silence();
        } else if let Ok(shard) = current.groups.coordinator(&group()) {
            shard.transfer_leadership(next).await.ok();
        }
    }
    history.lock().has_faults = false;
    let mut has_converged = false;
    for _ in 0..120 {
        sleep(SECOND).await;
        assert!(clients.try_join_next().is_none(), "a client failed");
        let history = history.lock();
        let share = usize::from(TASKS) / CLIENTS;
        let current = history
            .stable
            .values()
            .filter(|(generation, tasks)| *generation == history.generation && tasks.len() == share);
        has_converged = current.count() == CLIENTS;
        if has_converged {
            break;
        }
    }
    let generation = history.lock().generation;
    assert!(has_converged && generation > 1, "generation {generation}: {:?}", history.lock().stable);
    clients.shutdown().await;
    assert_eq!(offset_after_expiry(&cluster).await, Some(i64::from(generation)));
}

/// `SEED` selects one run.
#[test]
fn concurrent_rebalances_survive_leader_changes() {
    let seed = std::env::var("SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    for seed in seed.map_or(0..=3, |seed| seed..=seed) {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(run(seed));
    }
}
