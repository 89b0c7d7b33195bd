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

/// Defines the tests of a package.
macro_rules! package {
    ($(#[$attribute:meta])* $name:ident, $driver:expr) => {
        mod $name {
            #[tokio::test(flavor = "multi_thread")]
            $(#[$attribute])*
            async fn short() {
                super::run(&$driver, &super::SHORT).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "long: scripts/soak"]
            async fn long() {
                super::run(&$driver, &super::ROUND.repeat(3)).await;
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

fn python_driver() -> Driver {
    let python = Driver::new("env").arg("PYTHONPATH=proto/clients/python/src").arg(provided::python());
    python.arg("tests/interop/driver.py")
}

fn typescript_driver() -> Driver {
    const DRIVER: &str = "proto/clients/typescript/dist/tests/driver.js";
    if !flotilla_tests::root().join(DRIVER).is_file() {
        provided::missing(
            "the TypeScript driver",
            "run `npm ci && npm run build` in proto/clients/typescript",
        );
    }
    Driver::new("node").arg(DRIVER)
}

fn custom_driver() -> Driver {
    let command = settings::text("FLOTILLA_TEST_DRIVER");
    Driver::shell(
        &command.unwrap_or_else(|| provided::missing("the driver", "FLOTILLA_TEST_DRIVER is not set")),
    )
}
