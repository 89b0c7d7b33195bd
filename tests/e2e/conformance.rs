//! The conformance suite, applied to each client package.

use flotilla_tests::conformance::Fault::{
    KillCluster, KillConsumers, KillNode, PauseConsumers, PauseNode, StopConsumers, StopNode,
};
use flotilla_tests::conformance::endings::{self, Subject};
use flotilla_tests::conformance::{Driver, Fault, behaviors, run};
use flotilla_tests::{provided, settings};

const SHORT: [Fault; 5] = [KillNode, KillNode, KillNode, PauseNode, KillConsumers];
/// The length is not a multiple of three, so three rounds apply each fault to each node.
const ROUND: [Fault; 7] =
    [KillNode, PauseConsumers, PauseNode, KillConsumers, StopNode, StopConsumers, KillCluster];

/// Defines the tests of a package.
macro_rules! package {
    ($(#[$attribute:meta])* $name:ident, $driver:expr $(, $subject:expr, $behaviors:expr)?) => {
        mod $name {
            $(
                #[tokio::test(flavor = "multi_thread")]
                async fn endings() {
                    super::endings::run(&[$subject]).await;
                }

                #[tokio::test(flavor = "multi_thread")]
                async fn behaviors() {
                    super::behaviors::run(&$behaviors).await;
                }
            )?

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

package!(
    python,
    super::python_driver("driver"),
    super::Subject::Python(super::python_driver("endings")),
    super::python_driver("behaviors")
);
package!(
    typescript,
    super::typescript_driver("driver"),
    super::Subject::TypeScript(super::typescript_driver("endings")),
    super::typescript_driver("behaviors")
);
package!(
    #[ignore = "requires FLOTILLA_TEST_DRIVER"]
    custom,
    super::custom_driver()
);

#[tokio::test(flavor = "multi_thread")]
async fn endings_of_rust_and_the_cli() {
    endings::run(&[Subject::Rust, Subject::Cli]).await;
}

fn python_driver(program: &str) -> Driver {
    let package = format!("PYTHONPATH={}", provided::python_package().display());
    Driver::new("env").arg(package).arg(provided::python()).arg(format!("tests/interop/{program}.py"))
}

fn typescript_driver(program: &str) -> Driver {
    let path = format!("proto/clients/typescript/dist/tests/{program}.js");
    let root = flotilla_tests::root();
    if !root.join(&path).is_file() || !root.join("proto/clients/typescript/addons").is_dir() {
        provided::missing("the TypeScript driver or its addon", "run this test with scripts/test");
    }
    Driver::new("node").arg(path)
}

fn custom_driver() -> Driver {
    let command = settings::text("FLOTILLA_TEST_DRIVER");
    Driver::shell(
        &command.unwrap_or_else(|| provided::missing("the driver", "FLOTILLA_TEST_DRIVER is not set")),
    )
}
