//! A test fails at once on a machine that cannot inject its faults.

use flotilla_tests::capabilities;

pub fn require_all_faults() {
    let probed = capabilities::probe();
    assert!(
        probed.iter().all(|capability| capability.missing.is_none()),
        "faults need root, loop devices, ext4, xfs, network namespaces, nftables and cgroups:\n{}\
         `scripts/soak once syncs` needs none of these.",
        capabilities::table(&probed)
    );
}

#[test]
fn this_machine_can_make_every_fault() {
    require_all_faults();
}
