//! The memory that this process may use: that of the machine, or less if a control group (cgroup) limits it.

use std::fs;
use std::path::Path;

/// Bytes that this process may use, if the system says so.
pub fn memory() -> Option<u64> {
    #[cfg(target_os = "linux")]
    let machine = Some(memory_from_kernel());
    #[cfg(not(target_os = "linux"))]
    let machine = memory_from_commands(number_printed_by);
    cgroup_limit(Path::new("/")).into_iter().chain(machine).min()
}

/// systemd can hide /proc/meminfo, but not this call.
#[cfg(target_os = "linux")]
fn memory_from_kernel() -> u64 {
    let system = rustix::system::sysinfo();
    (system.totalram as u64).saturating_mul(system.mem_unit.into())
}

/// The functions behind these commands would need unsafe code.
#[cfg(any(test, not(target_os = "linux")))]
fn memory_from_commands(ask: impl Fn(&str, &[&str]) -> Option<u64>) -> Option<u64> {
    match ask("getconf", &["_PHYS_PAGES"]) {
        Some(pages) => pages.checked_mul(ask("getconf", &["PAGESIZE"])?),
        // The `getconf` of macOS does not know that name.
        None => ask("/usr/sbin/sysctl", &["-n", "hw.memsize"]),
    }
}

#[cfg(any(test, not(target_os = "linux")))]
fn number_printed_by(program: &str, arguments: &[&str]) -> Option<u64> {
    let output = std::process::Command::new(program).args(arguments).output().ok()?;
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}

/// Reads the system's files below `root`.
fn cgroup_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    groups.lines().filter_map(|line| group_limit(root, line)).min()
}

/// The lowest limit for one line of `/proc/self/cgroup`, `number:controllers:path`. The limits of parent groups apply too.
fn group_limit(root: &Path, line: &str) -> Option<u64> {
    let mut parts = line.splitn(3, ':').skip(1);
    let controllers = parts.next()?;
    let path = parts.next()?;
    let (mount, file) = if controllers.is_empty() {
        ("sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    let mount = root.join(mount);
    let group = mount.join(path.trim_start_matches('/'));
    // The path can name a group that a container does not see. The container's own group is then at the mount point.
    group
        .ancestors()
        .take_while(|folder| folder.starts_with(&mount))
        .filter_map(|folder| fs::read_to_string(folder.join(file)).ok()?.trim().parse().ok())
        .min()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::cgroup_limit;

    fn write(root: &Path, path: &str, text: &str) {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_portable_way_finds_the_memory_that_the_kernel_reports() {
        let kernel = super::memory_from_kernel();
        let portable = super::memory_from_commands(super::number_printed_by).unwrap();
        // The memory of a virtual machine can change between the two calls.
        assert!(portable.abs_diff(kernel) < kernel / 10);
    }

    /// The mock knows the names that Apple's `system_cmds` 1026 has.
    #[test]
    fn the_portable_way_finds_the_memory_on_a_mock_of_macos() {
        let macos = |program: &str, arguments: &[&str]| match (program, arguments) {
            ("getconf", ["PAGESIZE"]) => Some(16_384),
            ("/usr/sbin/sysctl", ["-n", "hw.memsize"]) => Some(8 << 30),
            _ => None,
        };
        assert_eq!(super::memory_from_commands(macos), Some(8 << 30));
    }

    #[test]
    fn the_lowest_limit_applies() {
        let system = tempfile::tempdir().unwrap();
        let root = system.path();
        assert_eq!(cgroup_limit(root), None);
        assert!(super::memory() > Some(64 << 20));
        write(root, "proc/self/cgroup", "4:cpu,memory:/a\n0::/a.slice/b.service\n");
        write(root, "sys/fs/cgroup/a.slice/b.service/memory.max", "max\n");
        assert_eq!(cgroup_limit(root), None);
        write(root, "sys/fs/cgroup/a.slice/memory.max", "5000\n");
        assert_eq!(cgroup_limit(root), Some(5000));
        write(root, "sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n");
        assert_eq!(cgroup_limit(root), Some(4000));
    }
}
