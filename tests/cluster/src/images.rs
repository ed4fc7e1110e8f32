//! Container images, built without Docker. Nothing is pulled: the images are loaded under the names that the manifests
//! use.

use std::fs::{self, File};
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::process::run;
use crate::programs::{cache, hex, short};
use crate::workspace::Built;

/// The image of the container that holds a Pod's network namespace.
pub(crate) const PAUSE: &str = "local/pause:1";
const BUSYBOX: &str = "/bin/busybox";
const QUORATE: &str = concat!("ghcr.io/quorate/quorate:v", env!("CARGO_PKG_VERSION"));

/// The contents of an image.
#[derive(Default)]
pub(crate) struct Image<'a> {
    pub(crate) name: &'a str,
    pub(crate) entrypoint: &'a [&'a str],
    /// Variables. Without PATH it gets the usual one.
    pub(crate) environment: &'a [&'a str],
    /// The layer below the files: a tar archive of a whole file system.
    pub(crate) base: Option<&'a Path>,
    /// Each file's source, and its path in the image.
    pub(crate) files: Vec<(PathBuf, &'a str)>,
    /// Symbolic links in the image, with their targets.
    pub(crate) links: &'a [(&'a str, &'a str)],
}

/// The image that every Pod of the built-in cluster needs.
pub(crate) fn pause() -> Result<PathBuf> {
    // The image has no libraries. Debian's package busybox has the same path as busybox-static.
    if !libraries(Path::new(BUSYBOX)).is_empty() {
        bail!(
            "{BUSYBOX} needs shared libraries, which a Pod does not have: install busybox-static in its place"
        );
    }
    let wait_for_ever =
        ["/bin/busybox", "sh", "-c", "trap 'exit 0' TERM INT; while :; do sleep 3600 & wait $!; done"];
    image(&Image {
        name: PAUSE,
        entrypoint: &wait_for_ever,
        files: vec![(PathBuf::from(BUSYBOX), "bin/busybox")],
        links: &[("bin/sleep", "busybox")],
        ..Image::default()
    })
}

/// The images of all etcd versions that are among the programs.
pub(crate) fn etcds(programs: &Path) -> Result<Vec<PathBuf>> {
    let mut images = Vec::new();
    for (minor, release) in [("3.5", "v3.5.37"), ("3.6", "v3.6.18"), ("3.7", "v3.7.5")] {
        let folder = programs.join(format!("etcd-{minor}"));
        if folder.exists() {
            images.push(etcd(&folder, release)?);
        }
    }
    Ok(images)
}

/// The image of the etcd in this directory.
pub(crate) fn etcd(folder: &Path, release: &str) -> Result<PathBuf> {
    let files = [
        ("etcd", "usr/local/bin/etcd"),
        ("etcdctl", "usr/local/bin/etcdctl"),
        ("etcdutl", "usr/local/bin/etcdutl"),
    ];
    image(&Image {
        name: &format!("gcr.io/etcd-development/etcd:{release}"),
        entrypoint: &["/usr/local/bin/etcd"],
        files: files.into_iter().map(|(program, path)| (folder.join(program), path)).collect(),
        ..Image::default()
    })
}

/// Images of etcd 3.6 that are laid out as other vendors' are, and one without etcdutl.
pub(crate) fn other_layouts(programs: &Path) -> Result<Vec<PathBuf>> {
    const ALL: &[&str] = &["etcd", "etcdctl", "etcdutl"];
    let one = |(name, directory, contents): (&str, &str, &[&str])| {
        let paths: Vec<String> = contents.iter().map(|program| format!("{directory}/{program}")).collect();
        let sources = contents.iter().map(|program| programs.join("etcd-3.6").join(program));
        let files = sources.zip(paths.iter().map(String::as_str)).collect();
        image(&Image { name, environment: &[&format!("PATH=/{directory}:/bin")], files, ..Image::default() })
    };
    [
        ("local/hardened:3.6.18", "usr/bin", ALL),
        ("local/bitnami:3.6.18-debian-12-r3", "opt/bitnami/etcd/bin", ALL),
        ("local/minimal:3.6.18", "usr/bin", &["etcd"]),
    ]
    .into_iter()
    .map(one)
    .collect()
}

/// Images with a shell, for the guests of handovers.
pub(crate) fn guests(programs: &Path) -> Result<Vec<PathBuf>> {
    let mut etcds = vec![("3.6", programs.join("etcd-3.6/etcd"))];
    match crate::programs::old_etcds() {
        Ok(directory) => etcds.extend(["3.4", "3.5"].map(|minor| (minor, directory.join(minor)))),
        Err(error) => {
            eprintln!("old etcds cannot be downloaded, and the stories that adopt them fail: {error:#}");
        }
    }
    let one = |(minor, etcd): (&str, PathBuf)| {
        let libraries = libraries(&etcd);
        let mut files = vec![
            (PathBuf::from(BUSYBOX), "bin/busybox"),
            (etcd, "bin/etcd"),
            (programs.join("etcd-3.6/etcdctl"), "bin/etcdctl"),
        ];
        files.extend(libraries.iter().map(Library::as_file));
        let links = ["bin/sh", "bin/sleep", "bin/grep", "bin/rm", "bin/cut"].map(|link| (link, "busybox"));
        image(&Image { name: &format!("local/guest:{minor}"), files, links: &links, ..Image::default() })
    };
    etcds.into_iter().map(one).collect()
}

/// The image of this checkout's programs.
pub(crate) fn quorate(built: &Built) -> Result<PathBuf> {
    quorate_named(QUORATE, built, &[])
}

pub(crate) fn quorate_named(name: &str, built: &Built, environment: &[&str]) -> Result<PathBuf> {
    let libraries = libraries(&built.quorate);
    let mut files = vec![
        (built.quorate.clone(), "usr/local/bin/quorate"),
        (built.guard.clone(), "usr/local/bin/quorate-guard"),
    ];
    files.extend(libraries.iter().map(Library::as_file));
    image(&Image { name, environment, entrypoint: &["/usr/local/bin/quorate"], files, ..Image::default() })
}

/// A shared library, or the loader.
struct Library {
    source: PathBuf,
    /// The path in the image.
    path: String,
}

impl Library {
    /// Reads a line of `ldd`'s output.
    ///
    /// A program names its loader by path.
    /// A library goes to `/usr/lib`, because an image has no `ld.so.cache` that names this machine's directories.
    fn from_line(line: &str) -> Option<Self> {
        let (source, path) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [loader, ..] if loader.starts_with('/') => (loader, loader.trim_start_matches('/').to_owned()),
            [name, "=>", source, ..] if source.starts_with('/') => (source, format!("usr/lib/{name}")),
            _ => return None,
        };
        Some(Self { source: PathBuf::from(source), path })
    }

    fn as_file(&self) -> (PathBuf, &str) {
        (self.source.clone(), &self.path)
    }
}

/// The loader and the shared libraries that a program needs. For a static program `ldd` fails, or names none.
fn libraries(program: &Path) -> Vec<Library> {
    let listed = run(&["ldd", &program.to_string_lossy()]).unwrap_or_default();
    listed.lines().filter_map(Library::from_line).collect()
}

/// Writes the image unless it exists; its file name is the hash of its contents. Clusters that start at the same time
/// need the same images, so only one thread writes at a time.
pub(crate) fn image(image: &Image) -> Result<PathBuf> {
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = cache()?.join("images");
    fs::create_dir_all(&folder)?;
    let mut hash = Sha256::new();
    hash.update(format!("{} {:?} {:?} {:?}", image.name, image.entrypoint, image.links, image.environment));
    if let Some(base) = image.base {
        hash.update(digest(base)?);
    }
    for (from, to) in &image.files {
        hash.update(to);
        hash.update(digest(from)?);
    }
    let name = short(hash);
    let file = folder.join(format!("{name}.tar"));
    if !file.exists() {
        let unfinished = folder.join(format!("{name}.{}.unfinished", std::process::id()));
        write(image, &unfinished)?;
        fs::rename(&unfinished, &file)?;
    }
    Ok(file)
}

/// Deletes the archive that had this name before. For images that are large and change often.
pub(crate) fn replace_former(name: &str, archive: PathBuf) -> Result<PathBuf> {
    let newest = cache()?.join(format!("{name}.tar"));
    if let Ok(former) = fs::read_link(&newest) {
        fs::remove_file(&newest)?;
        if former != archive && former.exists() {
            fs::remove_file(former)?;
        }
    }
    symlink(&archive, newest)?;
    Ok(archive)
}

/// The SHA-256 of a file.
pub(crate) fn digest(path: &Path) -> Result<String> {
    let mut file =
        BufReader::new(File::open(path).with_context(|| format!("cannot read {}", path.display()))?);
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok(hex(&hash.finalize()));
        }
        hash.update(buffer.get(..count).unwrap_or_default());
    }
}

/// Writes a docker archive: manifest, configuration, layers.
fn write(image: &Image, archive: &Path) -> Result<()> {
    let layer = archive.with_extension("layer");
    let mut builder = tar::Builder::new(File::create(&layer)?);
    // A base layer contains these directories already, some of them as links.
    let directories = ["tmp", "bin", "usr", "usr/local", "usr/local/bin"];
    for directory in directories.into_iter().filter(|_| image.base.is_none()) {
        let mode = if directory == "tmp" { 0o1777 } else { 0o755 };
        entry(&mut builder, directory, tar::EntryType::Directory, mode, 0, std::io::empty())?;
    }
    for (from, to) in &image.files {
        let file = File::open(from)?;
        let length = file.metadata()?.len();
        entry(&mut builder, to, tar::EntryType::Regular, 0o755, length, file)?;
    }
    for (name, target) in image.links {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        header.set_mtime(0);
        builder.append_link(&mut header, name, target)?;
    }
    builder.into_inner()?.flush()?;
    let layers: Vec<&Path> = image.base.into_iter().chain([layer.as_path()]).collect();
    let digests = layers.iter().map(|layer| digest(layer)).collect::<Result<Vec<_>>>()?;
    let diff_ids: Vec<_> = digests.iter().map(|digest| format!("sha256:{digest}")).collect();
    let mut environment = image.environment.to_vec();
    if !environment.iter().any(|variable| variable.starts_with("PATH=")) {
        environment.insert(0, "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin");
    }
    let configuration = json!({
        "architecture": architecture()?,
        "os": "linux",
        "config": {"Entrypoint": image.entrypoint, "Env": environment},
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    })
    .to_string();
    let configuration_name = format!("{}.json", hex(&Sha256::digest(&configuration)));
    let names: Vec<_> = digests.iter().map(|digest| format!("{digest}/layer.tar")).collect();
    let manifest =
        json!([{"Config": configuration_name, "RepoTags": [image.name], "Layers": names}]).to_string();
    let mut builder = tar::Builder::new(File::create(archive)?);
    for (name, text) in [(configuration_name.as_str(), &configuration), ("manifest.json", &manifest)] {
        entry(&mut builder, name, tar::EntryType::Regular, 0o644, text.len() as u64, text.as_bytes())?;
    }
    for (name, layer) in names.iter().zip(layers) {
        let file = File::open(layer)?;
        let length = file.metadata()?.len();
        entry(&mut builder, name, tar::EntryType::Regular, 0o644, length, file)?;
    }
    builder.into_inner()?.flush()?;
    fs::remove_file(layer)?;
    Ok(())
}

fn entry<W: Write>(
    builder: &mut tar::Builder<W>,
    name: &str,
    kind: tar::EntryType,
    mode: u32,
    size: u64,
    data: impl Read,
) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_mtime(0);
    builder.append_data(&mut header, name, data)?;
    Ok(())
}

/// The architecture's name in Go and in image registries.
fn architecture() -> Result<&'static str> {
    match std::env::consts::ARCH {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => {
            bail!("{other} is not an architecture that the test cluster was tried on; use amd64 or arm64")
        }
    }
}
