//! The client: connects on first use, creates the other objects and makes the administrative calls.

use crate::args::{Args, Dialect};
use crate::consumer::Consumer;
use crate::events::Listener;
use crate::failure::{Failure, Result};
use crate::producer::Producer;
use crate::reader::Reader;
use crate::receiver::Receiver;
use crate::runtime::{Object, Task};
use crate::schemas::{Need, Schemas};
use crate::settings::Settings;
use crate::transaction::TransactionalProducer;
use crate::value::Value;
use crate::worker::Worker;
use flotilla_client::{Client, Error, Traces};
use flotilla_types::Reason;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

pub(crate) struct Session {
    settings: Settings,
    client: OnceCell<Client>,
    pub(crate) dialect: Dialect,
    pub(crate) listener: Listener,
    pub(crate) schemas: Arc<Schemas>,
    /// Of a call, including its retries.
    pub(crate) timeout: Duration,
}

impl Session {
    pub(crate) fn new(args: &Args, listener: Listener) -> Result<Self> {
        let mut settings = Settings::read(args)?;
        settings.options.traces = Traces::relayed(listener.clone());
        let timeout = settings.options.call_timeout;
        let schemas = Arc::new(Schemas::new(&settings.options.clock));
        Ok(Self { settings, client: OnceCell::new(), dialect: args.dialect, listener, schemas, timeout })
    }

    pub(crate) async fn client(&self) -> Result<&Client> {
        let Settings { endpoints, options, forward, connect_timeout } = &self.settings;
        let connect =
            || Box::pin(Client::open(endpoints.clone(), *connect_timeout, options.clone(), *forward));
        self.client.get_or_try_init(connect).await.map_err(|error| self.explain(error))
    }

    /// Fetches the schemas of records that a call has already taken. Unless it succeeds, `undo` returns them to their source.
    pub(crate) async fn prepare_or_undo(&self, needs: Vec<Need>, undo: impl FnOnce() + Send) -> Result<()> {
        let mut undo = Undo(Some(undo));
        self.schemas.prepare(self.client().await?, needs).await;
        undo.0.take();
        Ok(())
    }

    pub(crate) fn unseen_failure(&self) -> Option<Failure> {
        Some(self.client.get()?.sent_records().unseen_failure()?.into())
    }

    pub(crate) fn report_failure(&self) -> Option<Failure> {
        Some(self.client.get()?.sent_records().report().err()?.into())
    }

    /// Fails a wait that exceeds the client's timeout.
    pub(crate) async fn within<T>(&self, what: &str, future: impl Future<Output = T>) -> Result<T> {
        tokio::time::timeout(self.timeout, future).await.map_err(|_| {
            let message =
                format!("{what} did not complete within the client's timeout of {:?}", self.timeout);
            Failure { reason: "REQUEST_TIMED_OUT".into(), ..Failure::unavailable(message) }
        })
    }

    /// Adds the remedy for a failed connection, with the names of the package's options.
    fn explain(&self, error: Error) -> Failure {
        let detail = |key| error.metadata().get(key).map(String::as_str);
        let spell = |name| self.dialect.spell(name);
        let remedy = match (detail("wrong_port"), detail("tls")) {
            (Some("peer"), _) | (_, Some("certificate_wanted")) => format!(
                "use the client port (7401 by default) instead of the peer port, or set cert and {}",
                spell("cert_key")
            ),
            (Some("http" | "web" | "other"), _) => "this is not a gRPC port".to_owned(),
            (_, Some("tls_wanted")) => "set cafile or FLOTILLA_CAFILE".to_owned(),
            (_, Some(_)) => {
                "check that cafile is the cluster's CA, and is set only if the cluster uses TLS".to_owned()
            }
            _ if error.is_unreachable() => "check the endpoints, and that the nodes are running".to_owned(),
            _ if error.reason() == Some(Reason::Unauthenticated) && self.settings.options.token.is_none() => {
                format!("set token, {} or FLOTILLA_TOKEN", spell("token_file"))
            }
            _ if error.message().contains("-----BEGIN") => {
                format!("check cafile, cert and {}", spell("cert_key"))
            }
            _ => return error.into(),
        };
        let is_misdirected = error.is_wrong_port();
        let failure = Failure::from(error).note(remedy);
        if is_misdirected { Failure { reason: "UNAVAILABLE".into(), ..failure } } else { failure }
    }
}

/// Runs its function when it is dropped.
struct Undo<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for Undo<F> {
    fn drop(&mut self) {
        if let Some(undo) = self.0.take() {
            undo();
        }
    }
}

impl Object for Session {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            Ok(match method.as_str() {
                "open" => self.client().await?.cluster_id().into(),
                // Waits for the records of all producers.
                "drain" => match self.client.get() {
                    Some(client) => client.sent_records().drain().await.into(),
                    None => Value::Null,
                },
                "producer" => Value::object(Producer::new(self, &args)?),
                "transactional_producer" => Value::object(TransactionalProducer::new(self, &args)?),
                "reader" => Value::object(Reader::new(self, &args)?),
                "consumer" => Value::object(Consumer::new(self, &args)?),
                "worker" => Value::object(Worker::new(self, &args)?),
                "receiver" => Value::object(Receiver::new(self, &args)?),
                _ => Box::pin(crate::admin::call(&self, &method, &args)).await?,
            })
        })
    }
}
