//! Finds the files and GPUs of the host's NVIDIA driver.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where images expect the host's driver.
pub(super) const DRIVER: &str = "/usr/local/nvidia";
/// The driver's directory for each GPU, named by its PCI address.
pub const GPU_INFO: &str = "/proc/driver/nvidia/gpus";
/// Name prefixes of the driver's libraries.
const LIBRARIES: [&str; 9] = [
    "libcuda.so",
    "libnvidia-",
    "libnvcuvid.so",
    "libnvoptix.so",
    "libEGL_nvidia.so",
    "libGLX_nvidia.so",
    "libGLESv1_CM_nvidia.so",
    "libGLESv2_nvidia.so",
    "libvdpau_nvidia.so",
];
const PROGRAMS: [&str; 5] = [
    "nvidia-smi",
    "nvidia-cuda-mps-control",
    "nvidia-cuda-mps-server",
    "nvidia-debugdump",
    "nvidia-persistenced",
];

/// Makes the driver create its device nodes, which a headless host lacks until a program uses a GPU.
pub(super) fn initialize() {
    if Path::new("/dev/nvidiactl").exists()
        && minors(Path::new(GPU_INFO))
            .iter()
            .all(|it| Path::new(&format!("/dev/nvidia{it}")).exists())
    {
        return;
    }
    match Command::new("nvidia-smi").arg("-L").output() {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            let cause = String::from_utf8_lossy(&output.stdout);
            tracing::warn!(
                cause = cause.trim(),
                "cannot initialize the NVIDIA driver with nvidia-smi"
            );
        }
        Err(error) => {
            tracing::warn!(%error, "cannot run nvidia-smi; GPUs without a device node are not offered");
        }
    }
}

/// Returns the minor numbers of the GPUs in PCI order, which is the order of NVML's indexes.
pub(super) fn minors(directory: &Path) -> Vec<u32> {
    let mut gpus: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    gpus.sort_unstable();
    let minor = |gpu: &PathBuf| {
        let text = fs::read_to_string(gpu.join("information")).ok()?;
        text.lines().find_map(|line| line.strip_prefix("Device Minor:")?.trim().parse().ok())
    };
    gpus.iter().filter_map(minor).collect()
}

/// Returns the driver's files, without symlinks, and their paths in an image.
pub(super) fn files() -> Vec<(PathBuf, PathBuf)> {
    let list = |program| Command::new(program).arg("-p").output();
    let listed =
        list("ldconfig").or_else(|_| list("/sbin/ldconfig")).map_or_default(|it| it.stdout);
    let mut files = libraries(&String::from_utf8_lossy(&listed));
    let search_path = format!("{}:/usr/bin", std::env::var("PATH").unwrap_or_default());
    files.extend(PROGRAMS.iter().filter_map(|name| {
        let file = search_path
            .split(':')
            .find_map(|directory| Path::new(directory).join(name).canonicalize().ok())?;
        Some((file, Path::new(DRIVER).join("bin").join(name)))
    }));
    files
}

/// Selects the driver's libraries from the output of `ldconfig -p`, which mostly lists symlinks. If several have one
/// name, the first counts, as it does for the dynamic loader.
fn libraries(listed: &str) -> Vec<(PathBuf, PathBuf)> {
    let own = listed.lines().filter_map(|line| {
        let (described, file) = line.split_once(" => ")?;
        let name = described.split_whitespace().next()?;
        // Libraries for other architectures are listed as plain `(libc6)`.
        let is_own = LIBRARIES.iter().any(|prefix| name.starts_with(prefix))
            && described.contains("(libc6,");
        let file = is_own.then(|| fs::canonicalize(file.trim()))?.ok()?;
        Some((file, Path::new(DRIVER).join("lib64").join(name)))
    });
    let mut targets = BTreeSet::new();
    own.filter(|(_, target)| targets.insert(target.clone())).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn driver_libraries_are_selected_and_resolved() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let root = work.path().canonicalize().expect("a path");
        fs::create_dir(root.join("real")).expect("created");
        fs::write(root.join("real/libcuda.so.550"), "").expect("written");
        symlink("real", root.join("lib")).expect("a symlink");
        symlink("libcuda.so.550", root.join("real/libcuda.so.1")).expect("a symlink");
        let file = root.join("lib/libcuda.so.1");
        let names =
            ["libcuda.so.1 (libc6,x86-64)", "libcuda.so.1 (libc6)", "libc.so.6 (libc6,x86-64)"];
        let listed = names.map(|name| format!("\t{name} => {}\n", file.display())).concat();
        let expected =
            (root.join("real/libcuda.so.550"), "/usr/local/nvidia/lib64/libcuda.so.1".into());
        assert_eq!(libraries(&listed), [expected]);
    }

    #[test]
    fn the_first_library_of_a_name_is_selected() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let root = work.path().canonicalize().expect("a path");
        let lines = ["current", "old"].map(|name| {
            fs::write(root.join(name), "").expect("written");
            format!("\tlibcuda.so.1 (libc6,x86-64) => {}\n", root.join(name).display())
        });
        let found: Vec<_> = libraries(&lines.concat()).into_iter().map(|(file, _)| file).collect();
        assert_eq!(found, [root.join("current")]);
    }

    #[test]
    fn gpus_are_indexed_in_pci_order() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for (address, minor) in [("0000:b7:00.0", 0), ("0000:07:00.0", 2), ("0000:0f:00.0", 1)] {
            fs::create_dir(work.path().join(address)).expect("created");
            let text = format!("Model: \t\t A100\nDevice Minor: \t {minor}\n");
            fs::write(work.path().join(address).join("information"), text).expect("written");
        }
        assert_eq!(minors(work.path()), [2, 1, 0]);
    }
}
