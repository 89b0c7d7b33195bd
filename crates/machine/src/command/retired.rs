//! The commands that a retired cluster refuses.

use super::Command;
use crate::{controller, groups, transactions};

impl Command {
    /// Whether the command changes what applications have stored. A cluster that continues from the last restore point would
    /// lack that change. Memberships, maintenance and access control keep working.
    pub fn changes_application_data(&self) -> bool {
        use controller::Command as Controller;
        use groups::Command as Group;
        use transactions::Command as Transaction;
        match self {
            Self::Append(_)
            | Self::AppendRound(_)
            | Self::Trim { .. }
            | Self::Discard { .. }
            | Self::TrimKeepingIds { .. }
            | Self::TrimKeepingJobs { .. }
            | Self::Queue(_) => true,
            Self::ResetTime { .. }
            | Self::Checkpoint { .. }
            | Self::StartHistory { .. }
            | Self::Audit { .. }
            | Self::AdoptLevel(_)
            | Self::Configure(_)
            | Self::EndTransaction(_)
            | Self::Seal(_)
            | Self::SealRemote(_)
            | Self::DropChunks { .. } => false,
            Self::Group(Group::Classic { request, .. }) => {
                matches!(**request, groups::classic::Request::Commit { .. })
            }
            Self::Group(command) => matches!(
                command,
                Group::Commit { .. }
                    | Group::CommitPending { .. }
                    | Group::CommitKafkaPending { .. }
                    | Group::Seek { .. }
                    | Group::Configure { .. }
                    | Group::SetFilter { .. }
                    | Group::Delete { .. }
                    | Group::DeleteOffsets { .. }
            ),
            // A restore also aborts the open transactions, and completes the decided ones.
            Self::Transaction(command) => !matches!(
                command,
                Transaction::End { commit: false, .. }
                    | Transaction::TimeOut { .. }
                    | Transaction::Abort { .. }
                    | Transaction::AbortEpoch { .. }
                    | Transaction::Settled { .. }
                    | Transaction::Forget { .. }
            ),
            Self::Controller(command) => matches!(
                command,
                Controller::CreateTopic { .. }
                    | Controller::RestoreTopic { .. }
                    | Controller::UpdateTopic { .. }
                    | Controller::Old(controller::OldCommand::AddPartitions { .. })
                    | Controller::GrowTopic { .. }
                    | Controller::DeleteTopic { .. }
                    | Controller::RegisterSchema(_)
                    | Controller::ConfigureSubject { .. }
                    | Controller::DeleteVersions { .. }
                    | Controller::CreateSchedule { .. }
                    | Controller::PutSchedule(_)
                    | Controller::SetScheduleProgress { .. }
                    | Controller::DeleteSchedule { .. }
                    | Controller::SetGroupConfigs { .. }
                    | Controller::SetQueueGroup { .. }
            ),
        }
    }
}
