//! Real nodes and the worst that happens to machines: power cuts, on file systems that forget what was
//! not synced, partitions, damaged disks, and everything else, in pairs with every workload.

mod capabilities;
mod failed_sync;
mod isolated_leader;
mod pairs;
mod power_cut;
mod scripts;
