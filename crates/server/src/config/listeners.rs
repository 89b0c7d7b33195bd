//! The effective TLS and authentication settings of each Kafka listener, whose defaults are those of the node.

use super::error::{InvalidConfig, invalid};
use super::file::LISTENERS;
use super::kafka::listeners;
use super::listener_settings::{Anonymous, Credential, ListenerSettings, ListenerTls};
use super::{Auth, AuthMode, Config};
use flotilla_tls::{NodeTls, Part, Require};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The effective settings of a listener.
#[derive(Clone, Debug)]
pub(crate) struct ListenerSecurity {
    /// As in `listen.kafka`. Empty for the default listener.
    pub name: String,
    /// `None` if it accepts all.
    credentials: Option<BTreeSet<Credential>>,
    pub anonymous: Anonymous,
    /// `None` without TLS.
    pub require: Option<Require>,
    /// `None` if all files are those of the node.
    pub files: Option<flotilla_tls::Config>,
    /// Whether credentials are verified instead of ignored.
    pub authenticates: bool,
}

/// The name of a listener's table. Environment variables have neither lowercase letters nor hyphens.
pub(super) fn table_name(listener: &str) -> String {
    if listener.is_empty() { "default".to_owned() } else { listener.to_ascii_lowercase().replace('-', "_") }
}

impl ListenerSecurity {
    /// Whether a client without any credential has full access.
    pub fn is_open(&self) -> bool {
        self.anonymous == Anonymous::Allow && self.require != Some(Require::Certificate)
    }

    /// Whether a client certificate identifies a client that does not log in.
    pub fn accepts_certificates(&self) -> bool {
        self.accepts(Credential::Certificate.name())
    }

    /// Whether it accepts the credential or the SASL mechanism with this name.
    pub fn accepts(&self, name: &str) -> bool {
        self.credentials
            .as_ref()
            .is_none_or(|listed| listed.iter().any(|one| one.name().eq_ignore_ascii_case(name)))
    }

    /// Empty if it accepts all.
    fn credential_names(&self) -> String {
        self.credentials.iter().flatten().map(|credential| credential.name()).collect::<Vec<_>>().join(",")
    }

    pub fn open_files(&self) -> Result<Option<Arc<NodeTls>>, InvalidConfig> {
        let opened = self.files.as_ref().map(NodeTls::open_listener).transpose();
        opened.map_err(|error| invalid(&self.file_key(error.part), error, ""))
    }

    /// The dotted key of one of its settings.
    pub fn key(&self, setting: &str) -> String {
        format!("{LISTENERS}{}.{setting}", table_name(&self.name))
    }

    pub fn file_key(&self, part: Part) -> String {
        self.key(part.setting().trim_start_matches("tls."))
    }
}

impl fmt::Display for ListenerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = match self.anonymous {
            Anonymous::Refuse => "requires authentication",
            Anonymous::Acls => "applies ACLs to anonymous clients",
            Anonymous::Allow if self.is_open() => "gives anonymous clients full access",
            Anonymous::Allow => "gives every certificate full access",
        };
        let tls = match self.require {
            None => "off",
            Some(Require::None) => "optional",
            Some(Require::Tls) => "required",
            Some(Require::Certificate) => "mutual",
        };
        let only =
            self.credentials.as_ref().map(|_| format!(", credentials are {}", self.credential_names()));
        write!(
            f,
            "Kafka listener {} {access} (TLS is {tls}{})",
            table_name(&self.name),
            only.unwrap_or_default()
        )
    }
}

impl Config {
    /// In the order of `listen.kafka`.
    pub(crate) fn kafka_security(&self) -> Vec<ListenerSecurity> {
        listeners(&self.listen.kafka).map(|(name, _)| self.listener_security(name)).collect()
    }

    pub(crate) fn listener_security(&self, name: &str) -> ListenerSecurity {
        let own = self.kafka.listeners.get(&table_name(name)).cloned().unwrap_or_default();
        let mut files = self.tls.clone();
        for (file, given) in
            [(&mut files.certificate, own.certificate), (&mut files.key, own.key), (&mut files.ca, own.ca)]
        {
            if !given.as_os_str().is_empty() {
                *file = given;
            }
        }
        let require = match own.tls {
            None => files.is_on().then_some(files.require),
            Some(ListenerTls::Off) => None,
            Some(ListenerTls::Optional) => Some(Require::None),
            Some(ListenerTls::Required) => Some(Require::Tls),
            Some(ListenerTls::Mutual) => Some(Require::Certificate),
        };
        let default = match own.credentials.as_ref().map(|listed| listed.contains(&Credential::Anonymous)) {
            Some(false) => Anonymous::Refuse,
            Some(true) if self.auth.mode == AuthMode::Required => Anonymous::Acls,
            _ => self.auth.mode.anonymous(),
        };
        let anonymous = own.anonymous.unwrap_or(default);
        ListenerSecurity {
            name: name.to_owned(),
            credentials: own.credentials,
            anonymous,
            require,
            files: (files != self.tls).then_some(files),
            authenticates: self.auth.mode != AuthMode::Off || anonymous != Anonymous::Allow,
        }
    }

    /// The access settings that must be equal on all nodes, as configured. An empty value is the default.
    pub(crate) fn shared_settings(&self) -> BTreeMap<String, String> {
        let rules = self.auth.principal_mapping_rules.trim();
        let rules = if rules == "DEFAULT" { "" } else { rules };
        let mut values = BTreeMap::from([("auth.principal_mapping_rules".to_owned(), rules.to_owned())]);
        for listener in self.kafka_security() {
            let own = self.kafka.listeners.get(&table_name(&listener.name)).cloned().unwrap_or_default();
            let (anonymous, tls) =
                (own.anonymous.map(|to| format!("{to:?}")), own.tls.map(|to| format!("{to:?}")));
            values.insert(listener.key("credentials"), listener.credential_names());
            for (setting, value) in [("anonymous", anonymous), ("tls", tls)] {
                values.insert(listener.key(setting), value.unwrap_or_default().to_lowercase());
            }
        }
        values
    }

    /// Whether any port verifies credentials.
    pub(crate) fn authenticates(&self) -> bool {
        self.auth.mode != AuthMode::Off || self.kafka_security().iter().any(|listener| listener.authenticates)
    }

    /// Authentication settings that are valid, but may not have the intended effect.
    pub(crate) fn auth_warnings(&self) -> Vec<String> {
        let mode = if self.authenticates() { AuthMode::Optional } else { AuthMode::Off };
        let mut warnings = crate::auth::warnings(&Auth { mode, ..self.auth.clone() });
        for listener in self.kafka_security() {
            match self.auth.mode {
                AuthMode::Off if listener.authenticates => warnings.push(format!(
                    "{listener}, but the client port ignores tokens; to use `flotilla access`, set auth.mode = \"optional\""
                )),
                AuthMode::Required if listener.anonymous == Anonymous::Allow => {
                    warnings.push(format!("{listener}, although auth.mode is \"required\""));
                }
                _ => {}
            }
        }
        warnings
    }

    pub(super) fn check_listeners(&self) -> Result<(), InvalidConfig> {
        let all = self.kafka_security();
        for (table, own) in &self.kafka.listeners {
            let named: Vec<_> = all.iter().filter(|listener| table_name(&listener.name) == *table).collect();
            let [listener] = named[..] else {
                let why = format!(
                    "listen.kafka ({:?}) has {} listeners with this name, expected one; the first is named default",
                    self.listen.kafka,
                    named.len()
                );
                return Err(invalid(&format!("{LISTENERS}{table}"), why, ""));
            };
            if let Some((setting, why)) = self.contradiction(listener, own) {
                return Err(invalid(&listener.key(setting), why, ""));
            }
            listener.open_files()?;
        }
        Ok(())
    }

    fn contradiction(
        &self,
        listener: &ListenerSecurity,
        own: &ListenerSettings,
    ) -> Option<(&'static str, &'static str)> {
        let files = listener.files.as_ref().unwrap_or(&self.tls);
        let is_mutual = listener.require == Some(Require::Certificate);
        let [certificate, key, ca] =
            [&own.certificate, &own.key, &own.ca].map(|file| !file.as_os_str().is_empty());
        let lists = |credential| own.credentials.as_ref().map(|listed| listed.contains(&credential));
        Some(if certificate != key {
            (if key { "certificate" } else { "key" }, "not set, but certificate and key must be set together")
        } else if own.tls == Some(ListenerTls::Off) && (certificate || ca) {
            ("tls", "\"off\" leaves the listener's TLS files unused; remove them, or enable TLS")
        } else if !files.is_on() && (ca || listener.require.is_some()) {
            ("certificate", "not set, but TLS requires it or tls.certificate")
        } else if is_mutual && !files.has_ca() {
            ("ca", "not set, but mutual TLS requires it or tls.ca")
        } else if own.credentials.as_ref().is_some_and(BTreeSet::is_empty) {
            (
                "credentials",
                "empty, so no client could connect; list the accepted ones, or remove the setting",
            )
        } else if lists(Credential::Anonymous) == Some(listener.anonymous == Anonymous::Refuse) {
            ("anonymous", "contradicts credentials; list \"anonymous\" there only with \"acls\" or \"allow\"")
        } else if lists(Credential::Certificate) == Some(true)
            && (listener.require.is_none() || !files.has_ca())
        {
            ("credentials", "has \"certificate\", which requires TLS, and ca or tls.ca")
        } else if is_mutual && listener.anonymous == Anonymous::Acls && listener.accepts_certificates() {
            ("anonymous", "mutual TLS admits no anonymous client; use \"refuse\", or set tls = \"required\"")
        } else {
            return None;
        })
    }
}

impl AuthMode {
    pub(crate) fn anonymous(self) -> Anonymous {
        if self == Self::Required { Anonymous::Refuse } else { Anonymous::Allow }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Overrides, load};

    fn read(tables: &str, variable: Option<&str>) -> Result<Config, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let listen = "listen.kafka = 'a:1,Out-1=a:2,x=a:3,X=a:4'";
        std::fs::write(&file, format!("{listen}\n[kafka.listeners]\n{tables}")).unwrap();
        let variable =
            variable.map(|name| (format!("FLOTILLA_KAFKA__LISTENERS__{name}"), "Refuse ".to_owned()));
        let config =
            load(Some(file.path()), variable, &Overrides::default()).map_err(|error| error.to_string())?;
        config.check_listeners().map_err(|error| error.to_string())?;
        Ok(config)
    }

    #[test]
    fn a_variable_overrides_the_table_of_its_listener() {
        let config =
            read("Out-1.anonymous = 'allow'\ndefault.anonymous = 'acls'", Some("OUT_1__ANONYMOUS")).unwrap();
        let found: Vec<_> = config.kafka_security().iter().map(|listener| listener.anonymous).collect();
        assert_eq!(found, [Anonymous::Acls, Anonymous::Refuse, Anonymous::Allow, Anonymous::Allow]);
        assert_eq!(config.differing_keys(&read("", None).unwrap()), ["kafka.listeners"]);
        assert!(config.to_toml().contains("[kafka.listeners.out_1]"));
        assert!(
            read("", Some("OUT_1__ANONYMUS")).unwrap_err().contains("NAME has credentials, anonymous, tls")
        );
    }

    #[test]
    fn credentials_are_a_list_or_a_string_in_any_case() {
        for (value, names, anonymous) in [
            ("['SCRAM-SHA-512', 'Plain']", "plain,scram-sha-512", Anonymous::Refuse),
            ("'OAUTHBEARER, anonymous'", "anonymous,oauthbearer", Anonymous::Allow),
        ] {
            let config = read(&format!("default.credentials = {value}"), None).unwrap();
            assert_eq!(config.listener_security("").anonymous, anonymous, "{value}");
            assert_eq!(config.shared_settings()["kafka.listeners.default.credentials"], names);
        }
    }

    #[test]
    fn contradictory_settings_are_refused() {
        for (tables, expected) in [
            ("other.tls = 'off'", "has 0 listeners"),
            ("x.tls = 'off'", "has 2 listeners"),
            ("anonymous = 'refuse'", "is not a setting"),
            ("'a[0]'.tls = 'off'", "is not a setting"),
            ("default.anonymous = false", "`refuse`, `acls`, `allow`"),
            ("default.credentials = []", "default.credentials: empty"),
            ("default.credentials = ['gssapi']", "`plain`, `scram-sha-256`"),
            ("default.credentials = ['certificate']", "requires TLS"),
            ("default = { credentials = ['plain'], anonymous = 'allow' }", "contradicts"),
            ("default = { credentials = ['anonymous'], anonymous = 'refuse' }", "contradicts"),
            ("default.tls = 'required'", "default.certificate: not set"),
            ("default.ca = 'c'", "default.certificate: not set"),
            ("default.certificate = 'a'", "default.key: not set"),
            ("default = { certificate = 'a', key = 'b' }", "default.certificate: a: No such file"),
            ("default = { certificate = 'a', key = 'b', tls = 'off' }", "unused"),
            ("default = { certificate = 'a', key = 'b', tls = 'mutual' }", "default.ca: not set"),
            (
                "default = { certificate = 'a', key = 'b', ca = 'c', tls = 'mutual', anonymous = 'acls' }",
                "admits no",
            ),
        ] {
            let error = read(tables, None).unwrap_err();
            assert!(error.contains(expected), "{tables}: {error}");
        }
    }
}
