//! The action that runs one job now.

use super::job;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, ADDRESS, GROUP, JOB, JOBS};
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::{GroupId, shell};
use maud::{Markup, html};

pub(super) struct Retry {
    group: GroupId,
    job: RecordPosition,
}

impl Action for Retry {
    const PATH: &'static str = group_page::RETRY;
    const TITLE: &'static str = "Retry job";
    const TARGET: &'static [&'static str] = &[GROUP, ADDRESS];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        let text =
            html! { p { "Only this queue runs the job again. A dead job starts at its first attempt." } };
        std::future::ready(Self::parse(&request.params).map(|_| Some(text)))
    }

    fn back(params: &Params) -> Url {
        Self::parse(params).map_or_else(|_| group_page::back(params, JOBS), |retry| retry.job_url())
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { group: group_page::id(params)?, job: job::address(params)? })
    }

    fn name(&self) -> String {
        self.job.to_string()
    }

    fn command(&self) -> String {
        shell::command("queue retry", &[self.group.as_str(), self.job.to_string().as_str()], &[])
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let RecordPosition { topic, partition, offset } = &self.job;
        request.broker.retry_job(&request.context, &self.group, topic, (*partition, *offset)).await?;
        Ok(Outcome {
            message: format!("Retried job {}", self.job),
            warnings: Vec::new(),
            next: self.job_url(),
        })
    }
}

impl Retry {
    fn job_url(&self) -> Url {
        group_page::url(JOB, &self.group).with(ADDRESS, &self.job)
    }
}
