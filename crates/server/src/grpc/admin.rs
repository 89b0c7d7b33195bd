//! `flotilla.v1.Admin`: topics, access rules, tokens, passwords and quotas.

use crate::grpc::call::Changes;
use crate::grpc::size;
use crate::grpc::{Api, access, count};
use flotilla_broker::admin::{self, Compacted, CreateTopic, ListTopics, Trim, TrimFailed, UpdateTopic};
use flotilla_broker::compaction::PartitionCompaction;
use flotilla_broker::partitions::{PartitionState, Role};
use flotilla_proto::convert::{self, Invalid, errors, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::admin_server::Admin;
use flotilla_proto::v1::partition_state::replica::Role as WireRole;
use flotilla_types::quota::QuotaChange;
use flotilla_types::{Offset, Permission, Resource, TopicId};
use tonic::{Request, Response, Status};

#[flotilla_macros::service]
impl Admin for Api {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::Topic>, Status> {
        let (context, create) = self.calls.accept("CreateTopic", request, create_from_wire)?;
        let work = async {
            let topic = self.broker.create_topic(&context, create).await?;
            let messages = self.broker.topic_warnings(&context, &topic, None).await;
            Ok::<_, admin::Error>(v1::Topic {
                warnings: Some(v1::Warnings { messages }),
                ..topic_to_wire(topic)
            })
        };
        self.calls.unary("CreateTopic", &context, Changes::State, work).await
    }

    async fn get_topic(&self, request: Request<v1::GetTopicRequest>) -> Result<Response<v1::Topic>, Status> {
        let (context, name) =
            self.calls.accept("GetTopic", request, |wire| convert::topic_name(&wire.topic))?;
        let work = async {
            let topic = topic_to_wire(self.broker.get_topic(&context, &name).await?);
            let is_hidden =
                !self.broker.may(&context, Permission::DescribeConfigs, &Resource::topic(name.as_str()));
            let messages = || {
                vec![format!(
                    "you lack describe_configs on {name}, so its settings and labels appear as defaults"
                )]
            };
            Ok::<_, admin::Error>(v1::Topic {
                warnings: is_hidden.then(|| v1::Warnings { messages: messages() }),
                ..topic
            })
        };
        self.calls.unary("GetTopic", &context, Changes::Nothing, work).await
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let (context, list) = self.calls.accept("ListTopics", request, |wire| {
            let page_size = count("page_size", wire.page_size)?;
            Ok(ListTopics { filter: wire.filter, page_size, page_token: wire.page_token })
        })?;
        let work = async {
            let page = self.broker.list_topics(&context, list).await?;
            Ok::<_, admin::Error>(v1::ListTopicsResponse {
                topics: page.topics.into_iter().map(topic_to_wire).collect(),
                next_page_token: page.next_page_token,
            })
        };
        self.calls.unary("ListTopics", &context, Changes::Nothing, work).await.map(size::fit_response)
    }

    async fn update_topic(
        &self,
        request: Request<v1::UpdateTopicRequest>,
    ) -> Result<Response<v1::Topic>, Status> {
        let (context, update) = self.calls.accept("UpdateTopic", request, update_from_wire)?;
        let work = async {
            let topic = self.broker.update_topic(&context, update.clone()).await?;
            let messages = self.broker.topic_warnings(&context, &topic, Some(&update)).await;
            Ok::<_, admin::Error>(v1::Topic {
                warnings: Some(v1::Warnings { messages }),
                ..topic_to_wire(topic)
            })
        };
        self.calls.unary("UpdateTopic", &context, Changes::State, work).await
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let (context, name) =
            self.calls.accept("DeleteTopic", request, |wire| convert::topic_name(&wire.topic))?;
        let work = async {
            self.broker.delete_topic(&context, &name, None).await?;
            Ok::<_, admin::Error>(v1::DeleteTopicResponse {})
        };
        self.calls.unary("DeleteTopic", &context, Changes::State, work).await
    }

    async fn trim_topic(
        &self,
        request: Request<v1::TrimTopicRequest>,
    ) -> Result<Response<v1::TrimTopicResponse>, Status> {
        let (context, trims) = self.calls.accept("TrimTopic", request, trims_from_wire)?;
        let work = async { self.broker.trim(&context, trims).await.map(trimmed_to_wire) };
        self.calls.unary("TrimTopic", &context, Changes::State, work).await.map(size::fit_response)
    }

    async fn check_topic_usage(
        &self,
        request: Request<v1::CheckTopicUsageRequest>,
    ) -> Result<Response<v1::Warnings>, Status> {
        let (context, (name, usage)) = self.calls.accept("CheckTopicUsage", request, |wire| {
            // A negative delay is a delivery time in the past.
            let deliver_after = wire.deliver_after.map(|delay| delay.try_into().unwrap_or_default());
            let usage = flotilla_broker::TopicUsage { trim: wire.trim, deliver_after, filter: wire.filter };
            Ok((convert::topic_name(&wire.topic)?, usage))
        })?;
        let work = async {
            self.broker.usage_warnings(&context, &name, usage).await.map(|messages| v1::Warnings { messages })
        };
        self.calls.unary("CheckTopicUsage", &context, Changes::Nothing, work).await
    }

    async fn compact_topic(
        &self,
        request: Request<v1::CompactTopicRequest>,
    ) -> Result<Response<v1::CompactTopicResponse>, Status> {
        let (context, (name, page_token)) = self.calls.accept("CompactTopic", request, |wire| {
            Ok((convert::topic_name(&wire.topic)?, wire.page_token))
        })?;
        let work = async {
            let page = self.broker.compact_topic(&context, &name, &page_token).await?;
            Ok::<_, admin::Error>(v1::CompactTopicResponse {
                partitions: page.partitions.into_iter().map(pass_to_wire).collect(),
                next_page_token: page.next_page_token,
            })
        };
        self.calls.unary("CompactTopic", &context, Changes::State, work).await.map(size::fit_response)
    }

    async fn set_quota(&self, request: Request<v1::SetQuotaRequest>) -> Result<Response<v1::Quota>, Status> {
        let (context, (principal, quota)) = self.calls.accept("SetQuota", request, |wire| {
            access::quota(wire.quota.ok_or_else(|| Invalid::missing("quota"))?)
        })?;
        let work = async {
            self.broker.set_quota(&context, principal.clone(), quota).await?;
            Ok::<_, admin::Error>(access::quota_to_wire((principal, quota)))
        };
        self.calls.unary("SetQuota", &context, Changes::State, work).await
    }

    async fn set_quota_entry(
        &self,
        request: Request<v1::SetQuotaEntryRequest>,
    ) -> Result<Response<v1::QuotaEntry>, Status> {
        let (context, (entity, limits)) = self.calls.accept("SetQuotaEntry", request, |wire| {
            access::quota_entry(wire.entry.ok_or_else(|| Invalid::missing("entry"))?)
        })?;
        let work = async {
            self.broker.change_quota(&context, QuotaChange::replacing(entity.clone(), limits), false).await?;
            Ok::<_, admin::Error>(access::quota_entry_to_wire((entity, limits)))
        };
        self.calls.unary("SetQuotaEntry", &context, Changes::State, work).await
    }

    async fn list_quotas(
        &self,
        request: Request<v1::ListQuotasRequest>,
    ) -> Result<Response<v1::ListQuotasResponse>, Status> {
        let (context, (list, exact)) = self.calls.accept("ListQuotas", request, |wire| {
            Ok((access::list("", wire.page_size, wire.page_token)?, wire.exact))
        })?;
        let work = async {
            let mut response = v1::ListQuotasResponse::default();
            if exact {
                let page = self.broker.list_quota_entries(&context, list).await?;
                (response.entries, response.next_page_token) =
                    access::page_to_wire(page, access::quota_entry_to_wire);
            } else {
                let page = self.broker.list_quotas(&context, list).await?;
                (response.quotas, response.next_page_token) =
                    access::page_to_wire(page, access::quota_to_wire);
            }
            Ok::<_, admin::Error>(response)
        };
        self.calls.unary("ListQuotas", &context, Changes::Nothing, work).await
    }

    async fn create_acl(&self, request: Request<v1::CreateAclRequest>) -> Result<Response<v1::Acl>, Status> {
        let (context, rule) = self.calls.accept("CreateAcl", request, |wire| {
            access::acls::rule(wire.acl.ok_or_else(|| Invalid::missing("acl"))?)
        })?;
        let work = async { self.broker.grant(&context, rule).await.map(access::acls::to_wire) };
        self.calls.unary("CreateAcl", &context, Changes::State, work).await
    }

    async fn list_acls(
        &self,
        request: Request<v1::ListAclsRequest>,
    ) -> Result<Response<v1::ListAclsResponse>, Status> {
        let (context, (list, exact)) = self.calls.accept("ListAcls", request, |wire| {
            Ok((access::list(&wire.filter, wire.page_size, wire.page_token)?, wire.exact))
        })?;
        let work = async {
            let (acls, next_page_token) = if exact {
                access::page_to_wire(self.broker.list_acls(&context, list).await?, access::acls::to_wire)
            } else {
                access::page_to_wire(self.broker.list_rules(&context, list).await?, access::acls::to_wire)
            };
            Ok::<_, admin::Error>(v1::ListAclsResponse { acls, next_page_token, exact })
        };
        self.calls.unary("ListAcls", &context, Changes::Nothing, work).await
    }

    async fn change_acls(
        &self,
        request: Request<v1::ChangeAclsRequest>,
    ) -> Result<Response<v1::ChangeAclsResponse>, Status> {
        let (context, changes) = self.calls.accept("ChangeAcls", request, access::acls::changes)?;
        let work = async {
            let unreached = self.broker.change_acls(&context, changes).await?;
            let unreached_node_ids = access::nodes_to_wire(&unreached);
            Ok::<_, admin::Error>(v1::ChangeAclsResponse { unreached_node_ids })
        };
        self.calls.unary("ChangeAcls", &context, Changes::State, work).await
    }

    async fn delete_acl(
        &self,
        request: Request<v1::DeleteAclRequest>,
    ) -> Result<Response<v1::DeleteAclResponse>, Status> {
        let (context, rule) =
            self.calls.accept("DeleteAcl", request, |wire| access::acls::rule_to_delete(&wire))?;
        let work = async {
            let unreached = self.broker.revoke(&context, rule).await?;
            let unreached_node_ids = access::nodes_to_wire(&unreached);
            Ok::<_, admin::Error>(v1::DeleteAclResponse { unreached_node_ids })
        };
        self.calls.unary("DeleteAcl", &context, Changes::State, work).await
    }

    async fn check_access(
        &self,
        request: Request<v1::CheckAccessRequest>,
    ) -> Result<Response<v1::CheckAccessResponse>, Status> {
        let (context, (principal, permission, resource)) =
            self.calls.accept("CheckAccess", request, access::acls::check)?;
        let work = async {
            let verdict = self.broker.check_access(&context, principal, permission, resource).await;
            verdict.map(access::acls::verdict_to_wire)
        };
        self.calls.unary("CheckAccess", &context, Changes::Nothing, work).await
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (context, (principal, (token, new))) = self.calls.accept("CreateToken", request, |wire| {
            let lifetime = wire.lifetime.map(|time| convert::duration_from_wire("lifetime", time));
            Ok((wire.principal, access::new_token(lifetime.transpose()?)?))
        })?;
        let work = async {
            let made = self.broker.create_token(&context, principal, new).await?;
            Ok::<_, admin::Error>(access::created_to_wire(made, &token))
        };
        self.calls.unary("CreateToken", &context, Changes::State, work).await
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensResponse>, Status> {
        let (context, list) = self.calls.accept("ListTokens", request, |wire| {
            access::list(&wire.filter, wire.page_size, wire.page_token)
        })?;
        let work = async {
            let page = self.broker.list_tokens(&context, list).await?;
            let (tokens, next_page_token) = access::page_to_wire(page, access::token_to_wire);
            Ok::<_, admin::Error>(v1::ListTokensResponse { tokens, next_page_token })
        };
        self.calls.unary("ListTokens", &context, Changes::Nothing, work).await
    }

    async fn rotate_token(
        &self,
        request: Request<v1::RotateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (context, (old, overlap, (token, new))) = self.calls.accept("RotateToken", request, |wire| {
            let lifetime = wire.lifetime.map(|time| convert::duration_from_wire("lifetime", time));
            let overlap = wire.overlap.map(|time| convert::duration_from_wire("overlap", time));
            let overlap = overlap.transpose()?.unwrap_or_default();
            Ok((access::token_id(&wire.token_id)?, overlap, access::new_token(lifetime.transpose()?)?))
        })?;
        let work = async {
            let made = self.broker.rotate_token(&context, old, overlap, new).await?;
            Ok::<_, admin::Error>(access::created_to_wire(made, &token))
        };
        self.calls.unary("RotateToken", &context, Changes::State, work).await
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenResponse>, Status> {
        let (context, id) =
            self.calls.accept("RevokeToken", request, |wire| access::token_id(&wire.token_id))?;
        let work = async {
            let (token, unreached) = self.broker.revoke_token(&context, id).await?;
            let (token, unreached_node_ids) =
                (Some(access::token_to_wire(token)), access::nodes_to_wire(&unreached));
            Ok::<_, admin::Error>(v1::RevokeTokenResponse { token, unreached_node_ids })
        };
        self.calls.unary("RevokeToken", &context, Changes::State, work).await
    }

    async fn set_password(
        &self,
        request: Request<v1::SetPasswordRequest>,
    ) -> Result<Response<v1::SetPasswordResponse>, Status> {
        let (context, new) = self.calls.accept("SetPassword", request, access::passwords::new_password)?;
        let work = access::passwords::set(&self.broker, &context, new);
        self.calls.unary("SetPassword", &context, Changes::State, work).await
    }

    async fn delete_password(
        &self,
        request: Request<v1::DeletePasswordRequest>,
    ) -> Result<Response<v1::DeletePasswordResponse>, Status> {
        let (context, (mechanisms, principal)) = self.calls.accept("DeletePassword", request, |wire| {
            Ok((access::passwords::mechanisms(wire.mechanism)?, wire.principal))
        })?;
        let work = access::passwords::delete(&self.broker, &context, principal, mechanisms);
        self.calls.unary("DeletePassword", &context, Changes::State, work).await
    }

    async fn list_passwords(
        &self,
        request: Request<v1::ListPasswordsRequest>,
    ) -> Result<Response<v1::ListPasswordsResponse>, Status> {
        let (context, list) = self.calls.accept("ListPasswords", request, |wire| {
            access::list(&wire.filter, wire.page_size, wire.page_token)
        })?;
        let work = async {
            let page = self.broker.list_passwords(&context, list).await?;
            let (passwords, next_page_token) = access::page_to_wire(page, access::passwords::to_wire);
            Ok::<_, admin::Error>(v1::ListPasswordsResponse { passwords, next_page_token })
        };
        self.calls.unary("ListPasswords", &context, Changes::Nothing, work).await
    }
}

fn create_from_wire(wire: v1::CreateTopicRequest) -> Result<CreateTopic, Invalid> {
    let topic = wire.topic.ok_or_else(|| Invalid::missing("topic"))?;
    Ok(CreateTopic {
        name: convert::topic_name(&topic.topic)?,
        partition_count: count("topic.partition_count", topic.partition_count)?,
        replication_factor: count("topic.replication_factor", topic.replication_factor)?,
        config: convert::admin::config_from_wire(&topic.config.unwrap_or_default())?,
        labels: topic.labels.into_iter().collect(),
        validate_only: wire.validate_only,
    })
}

pub(super) fn update_from_wire(wire: v1::UpdateTopicRequest) -> Result<UpdateTopic, Invalid> {
    let topic = wire.topic.ok_or_else(|| Invalid::missing("topic"))?;
    Ok(UpdateTopic {
        name: convert::topic_name(&topic.topic)?,
        id: convert::topic_id(Some(&topic.topic_id))?,
        fields: convert::admin::mask_from_wire(wire.update_mask)?,
        config: convert::admin::config_from_wire(&topic.config.unwrap_or_default())?,
        labels: topic.labels.into_iter().collect(),
        partition_count: count("topic.partition_count", topic.partition_count)?,
        // An update that does not select the factor has always ignored it, even if it is negative.
        replication_factor: topic.replication_factor.max(0).unsigned_abs(),
        validate_only: wire.validate_only,
    })
}

pub(super) fn trims_from_wire(wire: v1::TrimTopicRequest) -> Result<Vec<Trim>, Invalid> {
    wire.trims.into_iter().map(trim_from_wire).collect()
}

pub(super) fn trimmed_to_wire(failed: Vec<TrimFailed>) -> v1::TrimTopicResponse {
    let errors = failed.into_iter().map(|failed| v1::PartitionError {
        topic: failed.topic.as_str().to_owned(),
        partition: failed.partition.get() as i32,
        error: Some(errors::to_wire(&failed.failure)),
    });
    v1::TrimTopicResponse { errors: errors.collect(), warnings: None }
}

/// -1 keeps nothing.
fn trim_from_wire(wire: v1::trim_topic_request::Trim) -> Result<Trim, Invalid> {
    let before = match wire.before_offset {
        -1 => None,
        offset => Some(Offset(u64::try_from(offset).map_err(|_| {
            Invalid::new("before_offset", format!("is {offset}, expected an offset, or -1 for the end"))
        })?)),
    };
    Ok(Trim {
        topic: convert::topic_name(&wire.topic)?,
        partition: convert::partition_id(wire.partition)?,
        before,
    })
}

fn pass_to_wire(pass: PartitionCompaction) -> v1::compact_topic_response::Partition {
    v1::compact_topic_response::Partition {
        partition: pass.partition.get() as i32,
        error: pass.result.as_ref().err().map(errors::to_wire),
        status: pass.result.ok().map(|status| {
            compacted_to_wire(Compacted {
                end: status.compacted_to,
                chunks: status.chunks,
                bytes: status.compacted_bytes,
            })
        }),
    }
}

fn compacted_to_wire(compacted: Compacted) -> v1::CompactionStatus {
    v1::CompactionStatus {
        compacted_offset: compacted.end.get() as i64,
        chunk_count: compacted.chunks as i32,
        compacted_bytes: compacted.bytes as i64,
    }
}

pub(super) fn topic_to_wire(topic: admin::Topic) -> v1::Topic {
    v1::Topic {
        topic: topic.name.as_str().to_owned(),
        topic_id: if topic.id == TopicId(0) { String::new() } else { topic.id.to_wire() },
        partition_count: topic.partition_count as i32,
        replication_factor: topic.replication_factor as i32,
        awaits_replicas: topic.awaits_replicas,
        config: Some(convert::admin::config_to_wire(&topic.config)),
        effective_config: Some(convert::admin::config_to_wire(&topic.config.with_defaults())),
        labels: topic.labels.into_iter().collect(),
        create_time: Some(timestamp_to_wire(topic.created_at)),
        partitions: topic.partitions.into_iter().map(partition_to_wire).collect(),
        warnings: None,
    }
}

pub(super) fn partition_to_wire(state: PartitionState) -> v1::PartitionState {
    let replica = |replica: flotilla_broker::partitions::Replica| v1::partition_state::Replica {
        node_id: replica.node.get() as i32,
        role: match replica.role {
            Role::Leader => WireRole::Leader,
            Role::Follower => WireRole::Follower,
            Role::Learner => WireRole::Learner,
            Role::Missing => WireRole::Unspecified,
        } as i32,
        match_index: replica.matched.get() as i64,
        lag: Some(convert::duration_to_wire(replica.lag)),
        online: replica.online,
    };
    v1::PartitionState {
        topic: state.topic.as_str().to_owned(),
        partition: state.partition.get() as i32,
        leader_node_id: state.leader.map_or(0, |node| node.get() as i32),
        leader_epoch: state.term.get() as i64,
        replicas: state.replicas.into_iter().map(replica).collect(),
        log_start_offset: state.log_start.get() as i64,
        last_stable_offset: state.last_stable.get() as i64,
        high_watermark: state.high_watermark.get() as i64,
        log_end_offset: state.high_watermark.get() as i64,
        size_bytes: state.size_bytes as i64,
        compaction: state.compaction.map(compacted_to_wire),
        remote_end_offset: state.remote_end.map_or(0, |end| end.get() as i64),
    }
}
