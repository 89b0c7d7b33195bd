//! `deploy/compose` as it is, on an engine of the test's own: the image built from given programs, and images for the
//! services around the nodes from programs of this machine, because no registry can be asked.

use crate::command::Ended;
use crate::disk::run;
use crate::engine::Engine;
use crate::{binaries, child, provided};
use rustix::process::{Resource, getrlimit};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// What the nodes are called.
pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// Where clients of this machine reach them, as `deploy/compose/compose.yaml` says.
pub const ENDPOINTS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

/// A service beside the nodes: its image as Compose's file names it, and what that image does.
struct Beside {
    service: &'static str,
    image: &'static str,
    dockerfile: &'static str,
}

const JAEGER: Beside = Beside {
    service: "jaeger",
    image: "jaegertracing/jaeger:2.16.0",
    dockerfile: "FROM debian:bookworm-slim\nENV JAEGER_LISTEN_HOST=0.0.0.0\nCOPY program /cmd/jaeger/jaeger-linux\n\
                 USER 10001\nENTRYPOINT [\"/cmd/jaeger/jaeger-linux\"]\n",
};

const PROMETHEUS: Beside = Beside {
    service: "prometheus",
    image: "prom/prometheus:v3.5.0",
    // Debian's has its series in another place by default.
    dockerfile: "FROM debian:bookworm-slim\nCOPY program /bin/prometheus\n\
                 RUN install -d -o nobody -g nogroup /prometheus /var/lib/prometheus \\\n\
                 && ln -s /prometheus /var/lib/prometheus/metrics2\nUSER nobody\nVOLUME /prometheus\n\
                 WORKDIR /prometheus\nENTRYPOINT [\"/bin/prometheus\"]\n",
};

/// The services of `deploy/compose/compose.yaml` that can run here. Dropped with the engine; where a test fails, it
/// prints what they said.
#[derive(Debug)]
pub struct Topology {
    /// What it runs on.
    pub engine: Engine,
    /// Compose's file, and one for what this machine cannot give.
    files: Vec<PathBuf>,
    /// Nodes, and what there is besides.
    services: Vec<&'static str>,
}

impl Topology {
    /// Builds the images.
    pub fn build() -> Self {
        let engine = Engine::start();
        let copy = engine.path().join("flotilla");
        copy_repository(&copy);
        let mut files = vec![copy.join("deploy/compose/compose.yaml")];
        files.extend(fewer_files(engine.path()));
        let mut topology = Self { engine, files, services: NODES.to_vec() };
        topology.compose(&["build", "--build-arg", "BINARIES=given", "node-1"]).succeeded();
        topology.add(&JAEGER, &provided::jaeger());
        match Path::new("/usr/bin/prometheus") {
            program if program.is_file() => topology.add(&PROMETHEUS, program),
            program => provided::missing("Prometheus", &format!("there is no {}", program.display())),
        }
        topology
    }

    fn add(&mut self, beside: &Beside, program: &Path) {
        let context = self.engine.path().join(beside.service);
        std::fs::create_dir(&context).expect("within a new directory");
        copy(program, &context.join("program"));
        std::fs::write(context.join("Dockerfile"), beside.dockerfile).expect("within a new directory");
        let build =
            format!("services: {{ {}: {{ image: \"{}\", build: . }} }}\n", beside.service, beside.image);
        let file = context.join("compose.yaml");
        std::fs::write(&file, build).expect("within a new directory");
        self.engine.docker(&["compose", "-f", text(&file), "build"]).succeeded();
        self.services.push(beside.service);
    }

    /// `docker compose` with these arguments.
    pub fn compose(&self, arguments: &[&str]) -> Ended {
        self.compose_with(&[], arguments)
    }

    /// The same with variables set.
    pub fn compose_with(&self, environment: &[(&str, &str)], arguments: &[&str]) -> Ended {
        let files = self.files.iter().flat_map(|file| ["-f", text(file)]);
        let all: Vec<&str> = ["compose"].into_iter().chain(files).chain(arguments.iter().copied()).collect();
        self.engine.docker_with(environment, &all)
    }

    /// `up -d` of all services there are, with variables set.
    pub fn up(&self, environment: &[(&str, &str)]) {
        self.compose_with(environment, &[&["up", "-d"], self.services.as_slice()].concat()).succeeded();
    }

    /// What the engine knows of a service's container, running or not.
    pub fn inspect(&self, service: &str) -> Value {
        let id = self.compose(&["ps", "-a", "-q", service]).succeeded().out;
        let told = self.engine.docker(&["inspect", id.trim()]).json();
        told[0].clone()
    }

    /// Runs a shell's line in a node's container.
    pub fn within(&self, service: &str, line: &str) -> Ended {
        self.compose(&["exec", "-T", service, "sh", "-c", line])
    }

    /// What a service has said, the container's restarts included.
    pub fn logs(&self, service: &str) -> String {
        self.compose(&["logs", "--no-log-prefix", "--no-color", service]).succeeded().out
    }
}

impl Drop for Topology {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let said = self.compose(&["logs", "--tail", "30", "--no-color"]);
            eprintln!("what the services said:\n{}{}", said.out, said.errors);
        }
    }
}

/// What a node's container is to have; the machine may have less to give.
const OPEN_FILES: u64 = 65_536;

/// A second file for Compose, where not even root may open as many files as the first one asks for.
fn fewer_files(directory: &Path) -> Option<PathBuf> {
    let most = getrlimit(Resource::Nofile).maximum?;
    // Tried on a process that is nothing else: it cannot be taken back.
    let mut program = Command::new("prlimit");
    if most >= OPEN_FILES
        || run(program.arg(format!("--nofile={OPEN_FILES}:{OPEN_FILES}")).arg("true")).is_ok()
    {
        return None;
    }
    println!("the nodes get {most} open files, not {OPEN_FILES}: nobody may have more on this machine");
    let nodes = NODES.map(|node| format!("  {node}: {{ ulimits: {{ nofile: {most} }} }}\n")).concat();
    let file = directory.join("fewer-files.yaml");
    std::fs::write(&file, format!("services:\n{nodes}")).expect("within a new directory");
    Some(file)
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of the test's own is text")
}

/// What an image of given programs is built from: files of the repository, and programs where cargo puts them.
fn copy_repository(to: &Path) {
    let programs = to.join("target/release");
    std::fs::create_dir_all(&programs).expect("within a new directory");
    let deploy = crate::root().join("deploy");
    let mut command = Command::new("cp");
    command.args(["-a", text(&deploy), text(to)]).stdin(Stdio::null());
    let copied = child::start(&mut command).wait().expect("a child of this process");
    assert!(copied.success(), "{} cannot be copied", deploy.display());
    let built = binaries::plain();
    for program in [&built.server, &built.cli] {
        copy(program, &programs.join(program.file_name().expect("a program has a name")));
    }
}

fn copy(from: &Path, to: &Path) {
    std::fs::copy(from, to).unwrap_or_else(|error| panic!("{}: {error}", from.display()));
}
