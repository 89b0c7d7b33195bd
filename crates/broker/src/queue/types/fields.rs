//! The fields of a policy, which a change sets one by one.

use flotilla_machine::queue::Policy;

macro_rules! fields {
    ($($variant:ident, $name:literal, $($path:ident).+;)+) => {
        /// A field of a [`Policy`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum PolicyField {
            $($variant,)+
        }

        impl PolicyField {
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$variant),+];

            /// Its name in the API.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            pub(crate) fn copy(self, from: &Policy, to: &mut Policy) {
                match self {
                    $(Self::$variant => to.$($path).+.clone_from(&from.$($path).+),)+
                }
            }
        }
    };
}

fields! {
    LeaseDuration, "lease_duration", lease_ms;
    MaxDeliveries, "max_deliveries", max_deliveries;
    MaxInFlight, "max_in_flight", max_in_flight;
    Order, "order", order_by_key;
    BackoffInitial, "backoff.initial", backoff.initial_ms;
    BackoffMax, "backoff.max", backoff.max_ms;
    BackoffMultiplier, "backoff.multiplier", backoff.multiplier;
    BackoffJitter, "backoff.jitter", backoff.jitter;
    DeadLetterTopic, "dead_letter_topic", dead_letter_topic;
    DeadLetterCopyValue, "dead_letter_copy_value", copy_value;
}

impl PolicyField {
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|field| field.name() == name)
    }

    /// The fields in which two policies differ.
    pub fn differing(old: &Policy, new: &Policy) -> Vec<Self> {
        let differs = |field: &Self| {
            let mut changed = old.clone();
            field.copy(new, &mut changed);
            changed != *old
        };
        Self::ALL.into_iter().filter(differs).collect()
    }
}
