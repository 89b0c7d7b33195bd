//! A node with a console, and its users.

use super::browser::Browser;
use super::log;
use crate::config::{AuthMode, Config};
use crate::node::tests::{Dev, access, dev_with, join};
use crate::node::{Node, Startup};
use flotilla_broker::testing::{administrator, batch_of, body};
use flotilla_broker::{Broker, Context};
use flotilla_types::{Compression, Token, TopicName};
use parking_lot::Mutex;

pub(super) struct Site {
    pub dev: Dev,
    pub admin_token: Token,
    second: Mutex<Option<Node>>,
    _token_file: tempfile::NamedTempFile,
}

impl Site {
    /// A node that requires authentication.
    pub async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        log::capture();
        let (file, admin_token) = (tempfile::NamedTempFile::new().unwrap(), Token::random());
        std::fs::write(file.path(), admin_token.reveal()).unwrap();
        let dev = dev_with(|config| {
            config.auth.mode = AuthMode::Required;
            config.auth.admin_token_file = file.path().to_owned();
            change(config);
        })
        .await;
        Self { dev, admin_token, second: Mutex::new(None), _token_file: file }
    }

    /// Adds node 2 to the cluster.
    pub async fn add_node(&self) {
        let config = join::joining(&self.dev.data.path().join("second"), &self.dev.node);
        let node = join::start_ready(&config, Startup::Existing).await;
        *self.second.lock() = Some(node);
    }

    pub fn broker(&self) -> &Broker {
        &self.dev.node.broker
    }

    pub fn context(&self) -> Context {
        administrator()
    }

    /// A browser that is not signed in.
    pub fn browser(&self) -> Browser {
        Browser::new(self.dev.node.addresses.web.unwrap().port())
    }

    pub async fn admin(&self) -> Browser {
        self.sign_in(self.admin_token.reveal()).await
    }

    /// A user who has no ACLs until [`Site::grant`].
    pub async fn user(&self, principal: &str) -> Browser {
        self.sign_in(access::token(self.broker(), principal, None).await.reveal()).await
    }

    /// `acl` has the operations and the resource.
    pub async fn grant(&self, principal: &str, acl: (&str, &str)) {
        self.broker().grant(&self.context(), access::rule(principal, acl)).await.unwrap();
    }

    /// Appends serialized records to partition 0, in one batch.
    pub async fn append(&self, topic: &str, records: &[Vec<u8>], schema_id: Option<i32>) {
        let topic = TopicName::new(topic).unwrap();
        let mut request = batch_of(&topic, &body(records), records.len() as u32, Compression::None, None);
        (request.header.schema_id, request.has_checksum) = (schema_id, false);
        let permit = self.broker().admit(request.body.len(), request.timeout).await.unwrap();
        self.broker().produce(&self.context(), request, permit).await.await.unwrap();
    }

    pub async fn sign_in(&self, token: &str) -> Browser {
        let mut browser = self.browser();
        browser.post("/console/sign-in", &[("token", token)]).await.expect(303, "");
        browser
    }

    pub async fn stop(self) {
        if let Some(second) = self.second.into_inner() {
            second.stop().await;
        }
        self.dev.node.stop().await;
    }
}
