//! Builds the pages from `ui/` with npm, and tells `src/pages.rs` where they are. Writes only to `OUT_DIR`.
//!
//! A build without Node.js fails unless it asks for a binary without pages. A warning would not do: Cargo hides it in
//! `cargo install --git`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs, io};

/// A folder with pages that `npm run build` has built, or `none`.
const PAGES_VARIABLE: &str = "ANABRANCH_CONSOLE_PAGES";
/// What Vite 6 needs.
const NODE_VERSION_MIN: u32 = 18;
const LOCK_FILE: &str = "package-lock.json";
/// What a build reads, below `ui/`.
const SOURCES: [&str; 6] = [
    "index.html",
    "package.json",
    LOCK_FILE,
    "src",
    "tsconfig.json",
    "vite.config.ts",
];

fn main() -> ExitCode {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it"));
    match embed(&out) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot build the console: {error}");
            eprintln!("To build Anabranch without it, set {PAGES_VARIABLE}=none.");
            ExitCode::FAILURE
        }
    }
}

fn embed(out: &Path) -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={PAGES_VARIABLE}");
    let pages = out.join("pages");
    remove(&pages)?;
    fs::create_dir(&pages)?;
    match env::var_os(PAGES_VARIABLE).filter(|value| !value.is_empty()) {
        None => build(&out.join("ui"), &pages)?,
        Some(value) if value == "none" => {}
        Some(folder) => {
            let folder = Path::new(&folder);
            if !folder.is_absolute() || !folder.join("index.html").is_file() {
                return Err(io::Error::other(format!(
                    "{PAGES_VARIABLE} must be the absolute path of a folder with index.html, and is {}",
                    folder.display()
                )));
            }
            copy(folder, &pages)?;
        }
    }
    // The attribute takes only a literal.
    let folder = pages.to_string_lossy();
    let code = format!("#[derive(rust_embed::RustEmbed)]\n#[folder = {folder:?}]\nstruct Built;\n");
    fs::write(out.join("built.rs"), code)
}

/// Builds a copy of the sources in `work`, which keeps the npm packages for the next build.
fn build(work: &Path, pages: &Path) -> io::Result<()> {
    check_node()?;
    fs::create_dir_all(work)?;
    for name in SOURCES {
        remove(&work.join(name))?;
        copy(&Path::new("ui").join(name), &work.join(name))?;
    }
    let npm = || {
        let mut npm = Command::new("npm");
        npm.current_dir(work).env("NODE_ENV", "production");
        npm
    };
    let wanted = fs::read(work.join(LOCK_FILE))?;
    let installed = work.join("node_modules/.installed");
    if !fs::read(&installed).is_ok_and(|lock| lock == wanted) {
        let flags = ["--include=dev", "--prefer-offline", "--no-audit"];
        run(npm().arg("ci").args(flags))?;
        fs::write(installed, wanted)?;
    }
    run(npm().args(["run", "build", "--", "--outDir"]).arg(pages))
}

fn check_node() -> io::Result<()> {
    let version_of = |name: &str| {
        let output = Command::new(name).arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        output.status.success().then_some(text)
    };
    let major = |version: &str| version.strip_prefix('v')?.split('.').next()?.parse().ok();
    let found = match version_of("node") {
        None => "no `node`".to_owned(),
        Some(version) if major(&version) < Some(NODE_VERSION_MIN) => format!("Node.js {version}"),
        Some(_) if version_of("npm").is_none() => "no `npm`".to_owned(),
        Some(_) => return Ok(()),
    };
    Err(io::Error::other(format!(
        "it needs Node.js {NODE_VERSION_MIN} or newer and npm, and the PATH has {found}.\n\
         On Debian: apt-get install nodejs npm"
    )))
}

/// Cargo reads instructions from the standard output, and shows both outputs if the build fails.
fn run(command: &mut Command) -> io::Result<()> {
    let status = command.stdout(io::stderr()).status()?;
    if status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("{command:?} ended with {status}")))
}

/// Copies a file or a folder. Cargo watches each file, but no folder: a fresh clone would count as a change of it.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
        return fs::read_dir(from)?.try_for_each(|entry| {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))
        });
    }
    println!("cargo::rerun-if-changed={}", from.display());
    fs::copy(from, to)
        .map(drop)
        .map_err(|error| io::Error::other(format!("copy {}: {error}", from.display())))
}

fn remove(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        fs::remove_dir_all(path)
    } else if path.exists() {
        fs::remove_file(path)
    } else {
        Ok(())
    }
}
