//! RocksDB, compiled once for all checkouts, profiles and feature sets.
//!
//! The RocksDB crate compiles 343 files one by one, and spends most of that time on the same
//! headers again and again: most of an hour on two cores. RocksDB can also be compiled as few large
//! units that include the files, which takes some minutes (ADR 0029). This module does so, stores
//! the library in the build directory, and tells cargo its location in `target/rocksdb.toml`, which
//! `.cargo/config.toml` includes. Without that file, or if this module fails, the crate compiles
//! RocksDB itself.

use std::{
    env,
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::{
    cargo::{build_directory, cargo},
    prerequisites, root,
};

const LIBRARY: &str = "librocksdb.a";
/// Tells cargo the location of the library.
const SETTINGS: &str = "target/rocksdb.toml";
/// The crate that compiles RocksDB, in `Cargo.lock`.
const CRATE: &str = "name = \"librocksdb-sys\"";
/// The crate's build script reads this variable. If it is already set, that library is used.
const VARIABLE: &str = "ROCKSDB_LIB_DIR";
/// Number of files that one unit includes. A higher number makes the whole build faster but uses
/// fewer processors.
const FILES_IN_UNIT: usize = 25;
/// Memory that a compiler needs for the largest unit.
const UNIT_MEMORY_KIB: usize = 2 * 1024 * 1024;
/// The same settings as in the crate's build script, for RocksDB with LZ4 on Linux.
const FLAGS: [&str; 19] = [
    "-std=c++20",
    "-O2",
    "-fPIC",
    "-ffunction-sections",
    "-fdata-sections",
    "-w",
    "-DNDEBUG=1",
    "-DLZ4=1",
    "-DHAVE_ALIGNED_NEW",
    "-DHAVE_UINT128_EXTENSION",
    "-DOS_LINUX",
    "-DROCKSDB_PLATFORM_POSIX",
    "-DROCKSDB_LIB_IO_POSIX",
    "-DROCKSDB_SCHED_GETCPU_PRESENT",
    "-DROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "-DROCKSDB_FALLOCATE_PRESENT",
    "-DROCKSDB_RANGESYNC_PRESENT",
    "-include",
    "cstdint",
];
/// The processor that `.cargo/config.toml` names for Rust code.
const X86_64_FLAGS: [&str; 3] = ["-march=x86-64-v2", "-msse4.2", "-mpclmul"];

/// Makes sure that cargo finds a compiled RocksDB. If that fails, prints a message and leaves the
/// work to the crate, which takes much longer.
pub(crate) fn ensure() {
    if has_own_library() || !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return;
    }
    if let Err(error) = library().and_then(|library| point_to(&library)) {
        println!("    can't compile RocksDB in one step: {error:#}");
        println!(
            "    cargo compiles it file by file instead, which takes almost an hour on two cores"
        );
    }
}

/// Removes the variables that cargo set for this process from `target/rocksdb.toml`: that file may
/// have changed since, and a variable of the caller has precedence over it.
pub(crate) fn forget_inherited(command: &mut Command) {
    if !has_own_library() {
        command.env_remove(VARIABLE).env_remove("ROCKSDB_STATIC");
    }
}

/// Lets a build of another checkout use the library, if that checkout has the same RocksDB. Early releases
/// know nothing of `target/rocksdb.toml`.
pub(crate) fn lend(build: &mut Command, checkout: &Path) {
    let locked = |checkout: &Path| {
        let lock = fs::read_to_string(checkout.join("Cargo.lock")).ok()?;
        let package = lock.split("[[package]]").find(|it| it.contains(CRATE))?;
        package.lines().find(|line| line.starts_with("version")).map(str::to_owned)
    };
    if has_own_library() || locked(checkout).is_none() || locked(checkout) != locked(&root()) {
        return;
    }
    if let Ok(library) = library() {
        build.env(VARIABLE, library).env("ROCKSDB_STATIC", "1");
    }
}

/// Whether the library was set by the user, and not by `target/rocksdb.toml`.
fn has_own_library() -> bool {
    let written = fs::read_to_string(root().join(SETTINGS)).unwrap_or_default();
    env::var(VARIABLE).is_ok_and(|named| !written.contains(&Value::from(named).to_string()))
}

/// The folder with the library, which is compiled if it doesn't exist.
fn library() -> anyhow::Result<PathBuf> {
    library_of(prerequisites::cpp_compiler().context("there is no C++ compiler")?)
}

/// The same from this compiler.
pub(crate) fn library_of(compiler: PathBuf) -> anyhow::Result<PathBuf> {
    let recipe = Recipe::new(compiler)?;
    let folder = recipe.build_directory.join("rocksdb").join(recipe.name());
    if folder.join(LIBRARY).is_file() {
        return Ok(folder);
    }
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    // Another checkout may be compiling the same.
    let lock = File::create(folder.join("lock")).context("the lock can't be made")?;
    lock.lock().context("the lock can't be taken")?;
    if !folder.join(LIBRARY).is_file() {
        recipe.compile(&folder)?;
    }
    Ok(folder)
}

/// Tells cargo the location of the library.
fn point_to(library: &Path) -> anyhow::Result<()> {
    let file = root().join(SETTINGS);
    let quoted = Value::from(library.to_str().context("the build directory is not UTF-8")?);
    let text = format!("[env]\n{VARIABLE} = {quoted}\nROCKSDB_STATIC = \"1\"\n");
    if fs::read_to_string(&file).is_ok_and(|present| present == text) {
        return Ok(());
    }
    fs::create_dir_all(root().join("target"))
        .and_then(|()| fs::write(&file, text))
        .with_context(|| file.display().to_string())
}

/// All that the library depends on.
struct Recipe {
    build_directory: PathBuf,
    version: String,
    flags: Vec<String>,
    compiler: PathBuf,
    files: Vec<PathBuf>,
}

impl Recipe {
    fn new(compiler: PathBuf) -> anyhow::Result<Self> {
        let output = cargo(["metadata", "--format-version=1"]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        let metadata: Value = serde_json::from_slice(&output.stdout)?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let package = |name: &str| -> anyhow::Result<(PathBuf, String)> {
            let packages = metadata["packages"].as_array().context("cargo names no packages")?;
            let found = packages.iter().find(|package| package["name"] == name);
            let found = found.with_context(|| format!("no package {name}"))?;
            let manifest = PathBuf::from(text(&found["manifest_path"]).context("no manifest")?);
            let folder = manifest.parent().context("the manifest has no folder")?.to_owned();
            Ok((folder, text(&found["version"]).context("no version")?))
        };
        let (source, version) = package("librocksdb-sys")?;
        let (lz4, _) = package("lz4-sys")?;

        let mut flags: Vec<String> = FLAGS.map(str::to_owned).into();
        if cfg!(target_arch = "x86_64") {
            flags.extend(X86_64_FLAGS.map(str::to_owned));
        }
        for folder in [source.join("rocksdb/include"), source.join("rocksdb"), source.clone()] {
            flags.push(format!("-I{}", folder.display()));
        }
        flags.push(format!("-I{}", lz4.join("liblz4/lib").display()));

        let list = source.join("rocksdb_lib_sources.txt");
        let list = fs::read_to_string(&list).with_context(|| list.display().to_string())?;
        let files = list.lines().map(str::trim);
        // The crate has a file with its own version instead.
        let files = files.filter(|file| !file.is_empty() && *file != "util/build_version.cc");
        let files = files.map(|file| source.join("rocksdb").join(file));
        let files = files.chain([source.join("build_version.cc")]).collect();
        Ok(Self { build_directory: build_directory()?, version, flags, compiler, files })
    }

    /// A folder name that is different whenever the library would be.
    fn name(&self) -> String {
        let mut hasher = DefaultHasher::new();
        (&self.flags, &self.compiler, &self.files, FILES_IN_UNIT).hash(&mut hasher);
        let version = Command::new(&self.compiler).arg("--version").output();
        version.map(|output| output.stdout).unwrap_or_default().hash(&mut hasher);
        format!("{}-{:016x}", self.version.replace('+', "-"), hasher.finish())
    }

    /// Compiles all units and puts the library into `folder`, completely or not at all.
    fn compile(&self, folder: &Path) -> anyhow::Result<()> {
        let units: Vec<&[PathBuf]> = self.files.chunks(FILES_IN_UNIT).collect();
        let workers = thread::available_parallelism().map_or(2, usize::from);
        let workers = workers.min(units.len()).min(memory_kib() / UNIT_MEMORY_KIB).max(1);
        println!("==> RocksDB, compiled once for this machine: {} parts", units.len());
        let begun = Instant::now();
        let (next, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let work = || {
            let mut objects = Vec::new();
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let Some(files) = units.get(number) else { return Ok(objects) };
                let object = self.compile_unit(folder, number, files);
                // The others need not begin another one after a failure.
                objects.push(object.inspect_err(|_| next.store(units.len(), Ordering::Relaxed))?);
                let done = done.fetch_add(1, Ordering::Relaxed) + 1;
                println!("    {}", progress(done, units.len(), begun.elapsed()));
            }
        };
        let objects = thread::scope(|scope| {
            let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
            let results = workers.into_iter().map(|worker| worker.join().expect("no panic"));
            results.collect::<anyhow::Result<Vec<_>>>()
        })?;

        let unfinished = folder.join("unfinished.a");
        // `ar` adds to an archive that is there.
        let _ = fs::remove_file(&unfinished);
        let objects = objects.concat();
        run(Command::new("ar").arg("crs").arg(&unfinished).args(&objects))?;
        fs::rename(&unfinished, folder.join(LIBRARY)).context("the library can't be renamed")?;
        for object in objects {
            let _ = fs::remove_file(object);
        }
        Ok(())
    }

    fn compile_unit(
        &self,
        folder: &Path,
        number: usize,
        files: &[PathBuf],
    ) -> anyhow::Result<PathBuf> {
        let source = folder.join(format!("unit-{number}.cc"));
        let object = source.with_extension("o");
        let includes: String = files.iter().map(|file| format!("#include {file:?}\n")).collect();
        fs::write(&source, includes).with_context(|| source.display().to_string())?;
        run(Command::new(&self.compiler)
            .args(&self.flags)
            .arg("-c")
            .arg(&source)
            .arg("-o")
            .arg(&object))?;
        let _ = fs::remove_file(source);
        Ok(object)
    }
}

/// Memory available to new programs. Unlimited if the system doesn't report it.
fn memory_kib() -> usize {
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let available = memory.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let number = available.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok());
    number.unwrap_or(usize::MAX)
}

/// Runs a compiler or archiver; its output is printed if it fails.
fn run(command: &mut Command) -> anyhow::Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("can't start {name}"))?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let first: Vec<&str> = printed.lines().take(5).collect();
    ensure!(output.status.success(), "{name} failed ({}): {}", output.status, first.join("\n"));
    Ok(())
}

/// Progress of the units, and the estimated remaining time.
fn progress(done: usize, of: usize, since: Duration) -> String {
    let per_unit = since / u32::try_from(done).unwrap_or(u32::MAX).max(1);
    let left = per_unit * u32::try_from(of - done).unwrap_or(0);
    let left = match left.as_secs() {
        0 => String::new(),
        seconds @ 1..90 => format!(", about {seconds} s left"),
        seconds => format!(", about {} min left", seconds.div_ceil(60)),
    };
    format!("part {done} of {of}{left}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_says_how_long_the_rest_takes() {
        assert_eq!(progress(2, 14, Duration::from_secs(60)), "part 2 of 14, about 6 min left");
        assert_eq!(progress(13, 14, Duration::from_secs(260)), "part 13 of 14, about 20 s left");
        assert_eq!(progress(14, 14, Duration::from_secs(270)), "part 14 of 14");
    }

    #[test]
    fn the_recipe_covers_every_file_that_the_crate_compiles() {
        let recipe = Recipe::new("c++".into()).unwrap();
        assert!(recipe.files.len() > 300, "{}", recipe.files.len());
        for file in &recipe.files {
            assert!(file.is_file(), "{}", file.display());
        }
        assert_eq!(recipe.name(), Recipe::new("c++".into()).unwrap().name());
    }

    #[test]
    fn the_system_says_how_much_memory_is_left() {
        assert!((1..usize::MAX).contains(&memory_kib()));
    }

    #[test]
    fn a_compiler_that_fails_is_quoted() {
        let refusal = run(Command::new("sh").args(["-c", "echo no such thing >&2; exit 3"]));
        assert!(refusal.unwrap_err().to_string().contains("no such thing"));
    }
}
