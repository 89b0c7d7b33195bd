//! The conformance suite, applied to each client package.

use flotilla_tests::conformance::Fault::{
    KillCluster, KillConsumers, KillNode, PauseConsumers, PauseNode, StopConsumers, StopNode,
};
use flotilla_tests::conformance::{Driver, Fault, run};
use flotilla_tests::{provided, settings};

const SHORT: [Fault; 5] = [KillNode, KillNode, KillNode, PauseNode, KillConsumers];
/// The length is not a multiple of three, so three rounds apply each fault to each node.
const ROUND: [Fault; 7] =
    [KillNode, PauseConsumers, PauseNode, KillConsumers, StopNode, StopConsumers, KillCluster];

/// Defines the tests of a package. They are skipped if the driver is `None`.
macro_rules! package {
    ($(#[$attribute:meta])* $name:ident, $driver:expr) => {
        mod $name {
            #[tokio::test(flavor = "multi_thread")]
            $(#[$attribute])*
            async fn short() {
                let Some(driver) = $driver else { return };
                super::run(&driver, &super::SHORT).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "long: scripts/soak"]
            async fn long() {
                let Some(driver) = $driver else { return };
                super::run(&driver, &super::ROUND.repeat(3)).await;
            }
        }
    };
}

package!(python, super::python_driver());
package!(typescript, super::typescript_driver());
package!(
    #[ignore = "requires FLOTILLA_TEST_DRIVER"]
    custom,
    super::custom_driver()
);

fn python_driver() -> Option<Driver> {
    let python = Driver::new("env").arg("PYTHONPATH=proto/clients/python/src").arg(provided::python()?);
    Some(python.arg("tests/interop/driver.py"))
}

fn typescript_driver() -> Option<Driver> {
    const DRIVER: &str = "proto/clients/typescript/dist/tests/driver.js";
    if !flotilla_tests::root().join(DRIVER).is_file() {
        provided::absent(
            "the TypeScript driver",
            "run `npm ci && npm run build` in proto/clients/typescript",
        );
        return None;
    }
    Some(Driver::new("node").arg(DRIVER))
}

fn custom_driver() -> Option<Driver> {
    let command = settings::text("FLOTILLA_TEST_DRIVER");
    if command.is_none() {
        provided::not_run("FLOTILLA_TEST_DRIVER is not set");
    }
    command.as_deref().map(Driver::shell)
}
