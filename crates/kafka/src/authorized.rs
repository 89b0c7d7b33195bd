//! The bit fields of the operations that the caller is allowed (KIP-430).

use crate::call::Call;
use flotilla_types::Permission::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
    Read, Write,
};
use flotilla_types::Resource;

/// Kafka's `AclOperation` codes that all three resource types have.
const COMMON: &[(u8, Permission)] = &[(8, Describe), (10, DescribeConfigs), (11, AlterConfigs)];

/// Empty unless the caller may describe the cluster.
pub(crate) fn cluster(call: &Call<'_>) -> i32 {
    if !call.service.broker.may(&call.context, Describe, &Resource::CLUSTER) {
        return 0;
    }
    bits(call, Resource::CLUSTER, &[(5, Create), (7, Alter), (9, ClusterAction), (12, IdempotentWrite)])
}

pub(crate) fn topic(call: &Call<'_>, name: &str) -> i32 {
    bits(call, Resource::topic(name), &[(3, Read), (4, Write), (5, Create), (6, Delete), (7, Alter)])
}

pub(crate) fn group(call: &Call<'_>, id: &str) -> i32 {
    bits(call, Resource::group(id), &[(3, Read), (6, Delete)])
}

fn bits(call: &Call<'_>, resource: Resource<'_>, own: &[(u8, Permission)]) -> i32 {
    let operations = own.iter().chain(COMMON);
    let allowed = operations
        .filter(|(_, permission)| call.service.broker.may_directly(&call.context, *permission, resource));
    allowed.fold(0, |bits, (code, _)| bits | (1 << *code))
}
