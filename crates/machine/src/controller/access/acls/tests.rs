//! The meaning of ACLs before and after feature level 16, their index, and their limit.

use super::*;
use flotilla_types::{Operation, Permission, Resource, ResourceClass};

fn change(access: &mut Access, acls: &AclChanges) -> Result<Vec<StateWrite>, Refusal> {
    let mut changes = WriteSet::default();
    access.change_acls(acls, &mut changes)?;
    Ok(changes.state)
}

fn table(acls: Vec<Acl>) -> Access {
    let mut access = Access::default();
    change(&mut access, &AclChanges::adding(acls)).unwrap();
    access
}

fn parse(acls: &str) -> Vec<Acl> {
    acls.split("; ").map(|acl| acl.parse().unwrap()).collect()
}

fn patterns(texts: &str) -> Vec<ResourcePattern> {
    texts.split(' ').map(|text| text.parse().unwrap()).collect()
}

fn may(access: &Access, permission: Permission, resource: Resource<'_>) -> bool {
    let acls = access.acls().applicable("p");
    acls.denying(permission, resource).is_none() && acls.allowing(permission, resource).next().is_some()
}

/// The evaluation of release 0.2.0.
fn released(acl: &Acl, permission: Permission, resource: Resource<'_>) -> bool {
    let (native, legacy) = (acl.operations.native(), acl.operations.legacy());
    if acl.resource.class() == ResourceClass::Cluster && native.has(Operation::Admin) {
        return true;
    }
    let [describes_configs, alters_configs, writes_idempotently] = [1, 2, 4].map(|bit| legacy.0 & bit != 0);
    acl.resource.covers(&resource)
        && match permission {
            // These now apply to all topics. No request required them.
            Permission::Create | Permission::Delete if resource == Resource::CLUSTER => false,
            // Every principal could obtain a producer id.
            Permission::IdempotentWrite if writes_idempotently => true,
            Permission::AlterConfigs if alters_configs => true,
            Permission::Describe | Permission::DescribeConfigs if alters_configs || describes_configs => true,
            _ => native.allow(permission.operation()),
        }
}

#[test]
fn no_stored_acl_gains_or_loses_a_permission() {
    let patterns = patterns("cluster topic:a topic:a* group:a subject:* transactional_id:a");
    let stored = AclOperations::ALL.without(AclOperations::KAFKA);
    for operations in (1..=stored.bits()).filter_map(AclOperations::from_bits) {
        for pattern in &patterns {
            let acl = Acl {
                principal: "p".to_owned(),
                resource: pattern.clone(),
                effect: Effect::Allow,
                operations,
            };
            let access = table(vec![acl.clone()]);
            for resource in patterns.iter().map(ResourcePattern::resource) {
                for &permission in Permission::ALL {
                    let before = released(&acl, permission, resource);
                    assert_eq!(may(&access, permission, resource), before, "{acl}: {permission} {resource}");
                }
            }
        }
    }
}

#[test]
fn operations_and_denies_have_their_documented_meaning() {
    let all = "read write create delete alter describe describe_configs alter_configs";
    for (acls, resource, expected) in [
        ("p kafka:read topic:t", "topic:t", "read describe"),
        ("p kafka:create topic:t", "topic:t", "create"),
        ("p kafka:alter topic:t", "topic:t", "alter describe"),
        ("p kafka:alter_configs topic:t", "topic:t", "describe_configs alter_configs"),
        ("p kafka:all topic:t", "topic:t", all),
        ("p kafka:all cluster", "topic:t", "create"),
        ("p kafka:all cluster", "group:g", ""),
        ("p kafka:all cluster; p deny:kafka:create cluster", "topic:t", ""),
        ("p kafka:create cluster; p deny:kafka:create topic:t", "topic:t", ""),
        ("p kafka:create topic:t; p deny:kafka:all cluster", "topic:t", "create"),
        ("p kafka:alter cluster", "cluster", "alter describe describe_access alter_access"),
        ("p kafka:describe_configs cluster", "cluster", "describe_configs describe_quotas"),
        ("p admin cluster; * deny:kafka:all cluster", "cluster", "admin"),
        ("p admin cluster; p deny:admin topic:t*", "topic:t", ""),
        ("p admin topic:t; p deny:admin cluster", "topic:t", ""),
        ("p admin topic:t; q deny:admin topic:t; p deny:admin group:t", "topic:t", all),
        ("p kafka:read topic:t; * deny:kafka:read topic:*", "topic:t", "describe"),
        ("* read topic:t; p deny:describe topic:t", "topic:t", "read"),
        ("p kafka:alter_configs topic:t; p deny:alter topic:t", "topic:t", "describe_configs"),
    ] {
        let (access, pattern) = (table(parse(acls)), patterns(resource).remove(0));
        let mut found = flotilla_types::access::Permissions::required_on(pattern.class()).names();
        found.retain(|name| may(&access, name.parse().unwrap(), pattern.resource()));
        assert_eq!(found.join(" "), expected, "{acls}");
    }
}

/// Each pattern is absent, allowed or denied, in every combination.
#[test]
fn the_index_finds_what_a_scan_finds() {
    let stored = patterns("group:* group:a* group:a group:aa* group:ab* group:abc group:aé*");
    let requested =
        [stored.clone(), patterns("group:ab group:abd group:ac group:aê group:b group:b*")].concat();
    for combination in 0..3_u32.pow(stored.len() as u32) {
        let acls = stored.iter().zip(0_u32..).filter_map(|(pattern, place)| {
            let operations = ["read", "deny:read"].get((combination / 3_u32.pow(place) % 3) as usize)?;
            format!("p {operations} {pattern}").parse::<Acl>().ok()
        });
        let acls: Vec<Acl> = acls.collect();
        let access = table(acls.clone());
        let found = access.acls().applicable("p");
        let (allows, denies): (Vec<Acl>, Vec<Acl>) =
            acls.into_iter().partition(|acl| acl.effect == Effect::Allow);
        for pattern in &requested {
            let resource = pattern.resource();
            let covering = allows.iter().filter(|acl| acl.resource.covers(&resource)).count();
            assert_eq!(
                found.allowing(Permission::Read, resource).count(),
                covering,
                "{combination}: {pattern}"
            );
            let overlaps =
                |acl: &Acl| acl.resource.covers(&resource) || pattern.covers(&acl.resource.resource());
            assert_eq!(
                found.denying(Permission::Read, resource).is_some(),
                denies.iter().any(overlaps),
                "{combination}: {pattern}"
            );
        }
        let remains = |acl: &Acl| !denies.iter().any(|deny| deny.resource.covers(&acl.resource.resource()));
        assert_eq!(
            found.allows_any(Permission::Read, ResourceClass::Group),
            allows.iter().any(remains),
            "{combination}"
        );
    }
}

#[test]
fn a_batch_is_applied_completely_or_not_at_all() {
    let full: Vec<Acl> = (0..RULES_MAX).flat_map(|n| parse(&format!("p kafka:read topic:t{n}"))).collect();
    let mut access = table(full.clone());
    let before = access.clone();
    for refused in ["q read topic:a; p deny:read topic:new", "q read topic:a; anonymous read topic:a"] {
        change(&mut access, &AclChanges::adding(parse(refused))).unwrap_err();
        assert!(Arc::ptr_eq(&access.acls, &before.acls), "{refused}");
    }
    let mixed = parse("q read,legacy:alter_configs,kafka:all topic:a; q deny:write topic:a");
    let written = change(&mut access, &AclChanges { remove: full, add: mixed.clone() }).unwrap();
    assert_eq!((written.len(), access.acls().usage()), (RULES_MAX + 3, 1));
    let mut loaded = Access::default();
    for StateWrite { key, value } in &written[RULES_MAX..] {
        loaded.load_acl(Row::read(key, value.as_ref().unwrap()).unwrap()).unwrap();
    }
    assert_eq!(loaded, access);
    change(&mut access, &AclChanges::removing(mixed)).unwrap();
    assert_eq!(access, Access::default());
}
