//! The mock's rules for the names of queues.

use crate::mock::groups::status;
use crate::mock::{TOPIC, refused, values_of};
use flotilla_proto::convert::errors::to_wire;
use flotilla_proto::convert::records::batch_from_wire;
use flotilla_proto::v1;
use flotilla_types::{Failure, Reason};
use std::collections::BTreeMap;
use tonic::Status;

#[derive(Debug, Default)]
pub struct Names {
    /// The declared queues, with their topics.
    pub queues: BTreeMap<String, Vec<String>>,
    /// The filter of this queue skips the records with this value.
    pub skipped: Option<(&'static str, &'static str)>,
    /// Whether workers may use only the declared queues.
    pub is_strict: bool,
    /// Whether the nodes lack `ResolveQueue` and `Changes`, as those of release 0.4.0 do.
    pub is_previous_release: bool,
}

impl Names {
    pub fn declare(&mut self, queue: &str, topics: &[&str]) {
        self.queues.insert(queue.to_owned(), topics.iter().map(|topic| (*topic).to_owned()).collect());
    }

    pub fn resolve(&self, name: &str) -> Result<v1::ResolveQueueResponse, Status> {
        if self.is_previous_release {
            return Err(Status::unimplemented(""));
        }
        let topics = match self.queues.get(name) {
            Some(topics) => topics.clone(),
            None if name == TOPIC => vec![TOPIC.to_owned()],
            None => return Err(status(&missing(name))),
        };
        let several = || to_wire(&Failure::new(Reason::InvalidArgument, "several topics"));
        Ok(v1::ResolveQueueResponse {
            exists: self.queues.contains_key(name),
            default_topic: if topics.len() == 1 { topics[0].clone() } else { String::new() },
            default_topic_error: (topics.len() > 1).then(several),
            topics,
        })
    }

    pub fn check_worker(&self, open: &v1::receive_request::Open) -> Result<(), Status> {
        if self.is_strict && !self.queues.contains_key(&open.group_id) {
            return Err(status(&missing(&open.group_id).with("setting", "broker.queues.auto_create")));
        }
        Ok(())
    }

    /// The refusal of a batch of jobs, if there is one.
    pub fn check_jobs(&self, request: &v1::ProduceRequest) -> Option<v1::ProduceResponse> {
        let queue = request.queue.as_str();
        if queue.is_empty() || self.is_previous_release {
            return None;
        }
        if queue != TOPIC && !self.queues.get(queue).is_some_and(|topics| topics.contains(&request.topic)) {
            return Some(refused(request, &missing(queue), &[]));
        }
        let values = values_of(&batch_from_wire(request.batch.clone()?).ok()?.batch);
        let failure = |reason| Failure::new(reason, "the queue would skip it").with("group_id", queue);
        let skipped = (0..).zip(&values).filter(|(_, value)| self.skipped == Some((queue, value.as_str())));
        let errors: Vec<(u32, Failure)> =
            skipped.map(|(index, _)| (index, failure(Reason::InvalidRecord))).collect();
        (!errors.is_empty()).then(|| refused(request, &failure(Reason::InvalidArgument), &errors))
    }
}

fn missing(name: &str) -> Failure {
    Failure::new(Reason::NotFound, format!("queue {name} does not exist")).with("resource", "queue group")
}
