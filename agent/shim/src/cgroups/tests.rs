//! Tests of the cgroup layout.

use super::*;

/// Returns plain directories that imitate the hierarchies, and the agent's path in them.
fn fake(is_unified: bool) -> (tempfile::TempDir, Cgroups, String) {
    let mount = tempfile::tempdir().expect("a temporary directory");
    let tops: Vec<PathBuf> = if is_unified {
        fs::write(mount.path().join("cgroup.controllers"), "cpu memory pids").expect("written");
        vec![mount.path().to_owned()]
    } else {
        ["cpu", "cpuacct", "memory"].map(|name| mount.path().join(name)).to_vec()
    };
    for top in tops {
        fs::create_dir_all(&top).expect("created");
        fs::write(top.join("cgroup.procs"), "").expect("written");
    }
    let cgroups = Cgroups::find(mount.path(), "mesos", mount.path()).expect("found");
    let identity = fs::metadata(mount.path()).expect("a directory");
    let agent = format!("mesos/{:x}-{:x}", identity.dev(), identity.ino());
    (mount, cgroups, agent)
}

#[test]
fn cpu_time_is_read_from_a_file_that_closes_with_the_cgroup() {
    for (is_unified, name, prefix, unit) in
        [(false, "cpuacct.usage", "", 1), (true, "cpu.stat", "usage_usec ", 1000)]
    {
        let (_mount, cgroups, _) = fake(is_unified);
        assert_eq!(cgroups.cpu_ns("a"), None);
        let file = cgroups.make(Subsystem::Cpuacct, "a").expect("created").join(name);
        for time in [7_u64, 1 << 50] {
            fs::write(&file, format!("{prefix}{time}\nuser_usec 1\n")).expect("written");
            assert_eq!(cgroups.cpu_ns("a"), Some(time * unit));
        }
        fs::remove_file(file).expect("removed");
        cgroups.remove("a").expect("removed");
        assert_eq!(cgroups.cpu_ns("a"), None);
    }
}

#[test]
fn container_cgroups_are_below_their_agents() {
    let (mount, cgroups, agent) = fake(false);
    let memory = mount.path().join("memory").join(&agent);
    assert_eq!(cgroups.directory(Subsystem::Memory, "p"), memory.join("p"));
    assert_eq!(cgroups.directory(Subsystem::Memory, "p.c"), memory.join("p/c"));
    let (mount, cgroups, agent) = fake(true);
    assert_eq!(cgroups.directory(Subsystem::Pids, "p.c"), mount.path().join(agent).join("p/c"));
}

#[test]
fn errors_name_the_missing_subsystem() {
    let (_mount, cgroups, _) = fake(false);
    let error = cgroups.open(Subsystem::Pids).expect_err("not mounted");
    assert!(error.contains("pids is not mounted"), "{error}");
    cgroups.open(Subsystem::Memory).expect("mounted");
    let open_null = tempfile::tempdir().expect("a temporary directory");
    let error = Cgroups::find(open_null.path(), "mesos", open_null.path()).expect_err("no cgroups");
    assert!(error.contains("no cgroups are mounted"), "{error}");
}

#[test]
fn sharing_containers_use_their_parents_cgroup() {
    let (_mount, cgroups, _) = fake(false);
    let parent = cgroups.make(Subsystem::Memory, "p").expect("created");
    assert_eq!(cgroups.limiting(Subsystem::Memory, "p.c"), None, "no limit is set yet");
    fs::write(parent.join("memory.limit_in_bytes"), "1").expect("written");
    assert_eq!(cgroups.make_shared(Subsystem::Memory, "p.c").expect("created"), parent);
    assert_eq!(cgroups.limiting(Subsystem::Memory, "p.c"), Some(parent));
    let own = cgroups.make(Subsystem::Memory, "p.d").expect("created");
    fs::write(own.join("memory.limit_in_bytes"), "1").expect("written");
    assert_eq!(cgroups.limiting(Subsystem::Memory, "p.d"), Some(own.clone()));
    assert_eq!(cgroups.own(Subsystem::Memory, "p.d"), Some(own));
}

/// On v2, all siblings get the limit files once one has its own limits.
#[test]
fn unlimited_v2_children_use_their_parents_limits() {
    let (_mount, cgroups, _) = fake(true);
    let group = |id: &str, limit: &str| {
        let directory = cgroups.directory(Subsystem::Memory, id);
        fs::create_dir_all(&directory).expect("created");
        fs::write(directory.join("memory.max"), limit).expect("written");
        directory
    };
    let (parent, own) = (group("p", "3"), group("p.apart", "1"));
    group("p.shares", "max");
    assert_eq!(cgroups.limiting(Subsystem::Memory, "p.shares"), Some(parent.clone()));
    assert_eq!(cgroups.resizable(Subsystem::Memory, "p.shares"), None);
    assert_eq!(cgroups.limiting(Subsystem::Memory, "p.apart"), Some(own));
    assert_eq!(cgroups.resizable(Subsystem::Memory, "p"), Some(parent));
    let free = group("free", "max");
    assert_eq!(cgroups.limiting(Subsystem::Memory, "free"), Some(free));
}

/// On v1, frozen processes cannot die, including those of nested containers.
#[test]
fn a_cgroup_left_frozen_is_thawed() {
    let group = tempfile::tempdir().expect("a temporary directory");
    let state = group.path().join("freezer.state");
    fs::write(&state, "FROZEN").expect("written");
    assert!(Tree::new(group.path().to_owned(), false).end(), "no process is left");
    assert_eq!(fs::read_to_string(state).expect("read"), "THAWED");
}

#[test]
fn a_tree_lists_the_processes_of_nested_containers() {
    let group = tempfile::tempdir().expect("a temporary directory");
    for (path, pid) in [(".own", "1"), ("session", "2"), ("session/check", "3")] {
        fs::create_dir(group.path().join(path)).expect("created");
        fs::write(group.path().join(path).join("cgroup.procs"), pid).expect("written");
    }
    let mut found = Tree::new(group.path().to_owned(), true).processes().expect("listed");
    found.sort_unstable();
    assert_eq!(found, [1, 2, 3]);
}

#[test]
fn the_agent_leaves_a_delegated_cgroup_before_enabling_controllers() {
    let (mount, cgroups, agent) = fake(true);
    let (unit, pid) = (mount.path().join("mesos"), std::process::id().to_string());
    fs::create_dir(&unit).expect("created");
    fs::write(unit.join("cgroup.type"), "domain\n").expect("written");
    fs::write(unit.join("cgroup.procs"), &pid).expect("written");
    cgroups.open(Subsystem::Cpu).expect("usable");
    assert_eq!(fs::read_to_string(leaf::path(&unit).join("cgroup.procs")).expect("a leaf"), pid);
    fs::write(mount.path().join(agent).join("cgroup.type"), "domain invalid\n").expect("written");
    assert!(cgroups.open(Subsystem::Freezer).expect_err("unusable").contains("domain invalid"));
}

#[test]
fn ancestors_protect_the_memory_of_all_their_containers() {
    let (mount, cgroups, agent) = fake(true);
    let top = mount.path().join(agent);
    for (path, low) in [("a", "10"), ("b", "20"), (".", "0"), ("../other", "5"), ("..", "0")] {
        fs::create_dir_all(top.join(path)).expect("created");
        fs::write(top.join(path).join("memory.low"), low).expect("written");
    }
    cgroups.propagate_memory_protection();
    assert_eq!(
        [".", ".."].map(|path| files::number(&top.join(path), "memory.low")),
        [Some(30), Some(35)]
    );
}

#[test]
fn preemptible_containers_share_a_parent_that_is_idle_unless_one_is_being_killed() {
    for is_unified in [false, true] {
        let (_mount, cgroups, _) = fake(is_unified);
        cgroups.open(Subsystem::Cpu).expect("usable");
        let (top, parent) = (cgroups.top(Subsystem::Cpu), cgroups.idle_parent());
        fs::create_dir(&parent).expect("created");
        for directory in [&top, &parent] {
            fs::write(directory.join(IDLE_FILE), "0").expect("written");
        }
        let flags = || [".", "a", "b"].map(|name| files::number(&parent.join(name), IDLE_FILE));
        cgroups.make_idle("a").expect("created");
        assert_eq!(flags(), [Some(1), Some(1), None]);
        assert_eq!(cgroups.directory(Subsystem::Cpu, "a.c"), parent.join("a/c"));
        assert_eq!(cgroups.directory(Subsystem::Cpu, "other"), top.join("other"));
        assert_eq!(cgroups.directory(Subsystem::Memory, "a").starts_with(&parent), is_unified);
        cgroups.end_idle_priority("a").expect("written");
        cgroups.make_idle("b").expect("created");
        cgroups.remove_unknown(&["a".into(), "b".into()].into()).expect("all are known");
        assert_eq!(flags(), [Some(0), Some(0), Some(1)]);
        fs::remove_file(parent.join("a").join(IDLE_FILE)).expect("deleted");
        cgroups.remove("a").expect("removed");
        assert_eq!(flags(), [Some(1), None, Some(1)]);
    }
}
