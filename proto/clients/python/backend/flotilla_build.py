"""The build backend: maturin, after a check of the compilers, and with the workspace's build if the clone has one.

maturin alone would download a missing Rust toolchain. It is therefore required and imported only after the check.
"""

import importlib
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
MATURIN = "maturin>=1.17,<2"
C_COMPILERS = {
    "darwin": "Run `xcode-select --install`",
    "win32": "Install the C++ build tools of Visual Studio",
    "linux": "Install it, for example with `apt-get install gcc libc6-dev` or `apk add gcc musl-dev`",
}

Settings = Mapping[str, Any] | None


def get_requires_for_build_wheel(config_settings: Settings = None) -> list[str]:
    """Runs first, so a missing compiler is reported before any download."""
    _check_compilers()
    return [MATURIN]


def _hook(name: str) -> Callable[..., str]:
    def hook(directory: str, config_settings: Settings = None, *more: str | None, **named: str | None) -> str:
        # A build without isolation does not query the requirements.
        _check_compilers()
        os.environ["MATURIN_NO_MISSING_BUILD_BACKEND_WARNING"] = "1"
        maturin = importlib.import_module("maturin")
        settings = {"maturin.build-args": _select_build(maturin.get_maturin_pep517_args(config_settings))}
        return str(getattr(maturin, name)(directory, settings, *more, **named))

    return hook


get_requires_for_build_editable = get_requires_for_build_wheel
prepare_metadata_for_build_wheel = prepare_metadata_for_build_editable = _hook("prepare_metadata_for_build_wheel")
build_wheel = _hook("build_wheel")
build_editable = _hook("build_editable")


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> NoReturn:
    """The package is part of a Cargo workspace, so its source is the repository."""
    sys.exit("error: flotilla-client has no source distribution; build a wheel, for example with `python -m build --wheel`")


def _select_build(arguments: list[str]) -> list[str]:
    """Returns maturin's arguments. Without a profile in them, an optimized build of the workspace takes precedence."""
    built = [profile for profile, directory in (("release", "release"), ("dev", "debug")) if _has_workspace_build(directory)]
    if named := re.search(r"--profile[ =](\S+)", " ".join(arguments)):
        profile = named[1]
    else:
        profile = built[0] if built else "release"
        arguments = ["--profile", profile, *arguments]
    if profile in built:
        print(f"Reusing the workspace's build with the profile `{profile}`", flush=True)
        os.environ["CARGO"] = str(HERE / "workspace-cargo")
    return arguments


def _has_workspace_build(directory: str) -> bool:
    """Whether the server was built from this clone. A target directory can be shared, so this reads its list of sources."""
    sources = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / directory / "flotilla-server.d"
    return sources.is_file() and f" {ROOT}/crates/" in sources.read_text("utf-8").replace("\\ ", " ")


def _check_compilers() -> None:
    if platform.python_implementation() != "CPython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        sys.exit(f"error: flotilla-client needs the stable ABI of CPython with the GIL, but this is Python {sys.version}")
    if not (ROOT / "Cargo.toml").is_file():
        _fail("the whole repository", f"{ROOT / 'Cargo.toml'} does not exist", "Install from a clone or a Git URL")
    wanted = tomllib.loads((ROOT / "Cargo.toml").read_text("utf-8"))["workspace"]["package"]["rust-version"]
    os.environ |= {"MATURIN_NO_INSTALL_RUST": "1", "RUSTUP_AUTO_INSTALL": "0"}
    for program in ("cargo", "rustc"):
        _check_rust(program, wanted)
    _check_c_compiler()


def _check_rust(program: str, wanted: str) -> None:
    need = f"Rust {wanted} or newer"
    if not shutil.which(program):
        _fail(need, f"`{program}` is not on the PATH", "Install Rust from https://rustup.rs and open a new shell")
    result = subprocess.run([program, "--version"], capture_output=True, text=True)
    found = re.match(rf"{program} (\d+\.\d+)", result.stdout)
    if not found:
        _fail(need, f"`{program} --version` failed:\n{result.stderr}", "Run `rustup default stable`")
    if [*map(int, found[1].split("."))] < [*map(int, wanted.split("."))]:
        _fail(need, f"`{program}` has version {found[1]}", "Run `rustup update stable`")


def _check_c_compiler() -> None:
    """ring and zstd contain C code. Only rustc can locate Visual Studio, so it links an empty program."""
    remedy = C_COMPILERS.get(sys.platform, "Install it")
    compiler = shlex.split(os.environ.get("CC") or "cc")[0]
    if sys.platform != "win32" and not shutil.which(compiler):
        _fail("a C compiler", f"`{compiler}` is not on the PATH", remedy)
    with tempfile.TemporaryDirectory() as directory:
        result = subprocess.run(["rustc", "--out-dir", directory, "-"], input=b"fn main() {}", capture_output=True)
    if result.returncode != 0:
        _fail("a C compiler and its linker", f"rustc cannot link:\n{result.stderr.decode(errors='replace')}", remedy)


def _fail(need: str, problem: str, remedy: str) -> NoReturn:
    sys.exit(
        f"error: building flotilla-client from source needs {need}, but {problem.rstrip()}\n"
        f"{remedy}, or install a wheel from a release, which needs no compiler."
    )
