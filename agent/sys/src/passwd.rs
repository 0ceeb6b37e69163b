//! Looks up users and groups in an image's `/etc/passwd` and `/etc/group`.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::OFlag;

use crate::file::proc_fd_path;
use crate::impersonate::Credentials;
use crate::root::Root;

/// Maximum number of bytes read from either file.
const LIST_LIMIT_BYTES: u64 = 4 << 20;

/// Resolves `<user>[:<group>]`, each a name or a number. Without a group, the user gets its primary and supplementary
/// groups.
pub fn look_up(requested: &str, root: &Root) -> Result<Credentials, String> {
    let (user, group) = requested.split_once(':').unwrap_or((requested, ""));
    // The defaults are root and the user's primary group.
    let (user, group) = (
        Some(user).filter(|it| !it.is_empty()).unwrap_or("0"),
        Some(group).filter(|it| !it.is_empty()),
    );
    let read =
        |path| read_regular(path, root).map_err(|error| format!("cannot read {path}: {error}"));
    let users = read("/etc/passwd")?;
    let entry = lines(&users).find(|entry| entry.first() == Some(&user));
    let entry = entry.or_else(|| lines(&users).find(|entry| entry.get(2) == Some(&user)));
    let number = |entry: &[&str], index: usize| entry.get(index)?.parse::<u32>().ok();
    let missing = |what: &str| format!("the image has no {what}");
    let id = match &entry {
        Some(entry) => number(entry, 2),
        None => user.parse().ok(),
    };
    let id = id.ok_or_else(|| missing(&format!("user '{user}'")))?;
    let groups = read("/etc/group")?;
    if let Some(group) = group {
        let entry = lines(&groups).find(|entry| entry.first() == Some(&group));
        let group_id = entry.map_or(group.parse().ok(), |entry| number(&entry, 2));
        let group = group_id.ok_or_else(|| missing(&format!("group '{group}'")))?;
        return Ok(Credentials { user: id, group, groups: vec![group] });
    }
    let own = entry.as_ref().and_then(|entry| number(entry, 3)).unwrap_or(0);
    let name = entry.as_ref().and_then(|entry| entry.first().copied());
    let is_member = |entry: &Vec<&str>| {
        entry.get(3).is_some_and(|members| members.split(',').any(|it| Some(it) == name))
    };
    let others = lines(&groups).filter(is_member).filter_map(|entry| number(&entry, 2));
    let groups = std::iter::once(own).chain(others.filter(|group| *group != own)).collect();
    Ok(Credentials { user: id, group: own, groups })
}

/// Gives a user further groups, each a name or a number.
pub fn add_groups(
    mut user: Credentials,
    groups: &[String],
    root: &Root,
) -> Result<Credentials, String> {
    for group in groups {
        let added = look_up(&format!(":{group}"), root)?.group;
        if !user.groups.contains(&added) {
            user.groups.push(added);
        }
    }
    Ok(user)
}

/// Returns the home directory of a user id, or `/` if the image has none, as Docker does.
pub fn home(user: u32, root: &Root) -> String {
    let (users, user) = (read("/etc/passwd", root).unwrap_or_default(), user.to_string());
    let entry = lines(&users).find(|entry| entry.get(2) == Some(&&*user));
    let home = entry.and_then(|entry| entry.get(5).copied());
    home.filter(|home| home.starts_with('/') && !home.contains('\0')).unwrap_or("/").to_owned()
}

fn lines(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect())
}

/// Reads a file with the agent's privileges. A running container may have put a device or a link into `/proc` there, so
/// only a regular file with a size is opened.
fn read_regular(path: &str, root: &Root) -> io::Result<String> {
    let found = match root.find(Path::new(path), OFlag::O_PATH) {
        Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(String::new()),
        found => found?,
    };
    let (path, mut text) = (proc_fd_path(&found), Vec::new());
    let metadata = path.metadata()?;
    if metadata.is_file() && metadata.len() > 0 {
        let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
        file.take(LIST_LIMIT_BYTES).read_to_end(&mut text)?;
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Reads a file of the image. A missing file is empty.
fn read(path: &str, root: &Root) -> io::Result<String> {
    let file = match root.find(Path::new(path), OFlag::O_RDONLY | OFlag::O_NONBLOCK) {
        Ok(file) => File::from(file),
        Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(String::new()),
        Err(error) => return Err(error.into()),
    };
    let mut text = Vec::new();
    if file.metadata()?.is_file() {
        file.take(LIST_LIMIT_BYTES).read_to_end(&mut text)?;
    }
    // Some images have comments that are not UTF-8.
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn users_are_resolved_in_the_image() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for directory in ["etc", "store"] {
            fs::create_dir(work.path().join(directory)).expect("created");
        }
        let write = |name: &str, text: &[u8]| fs::write(work.path().join(name), text);
        write("etc/group", b"app:x:11:\nextra:x:20:other,app\nnone:x:21:other\n").expect("written");
        let users = b"root:x:0:0:\xe9:/:/bin/sh\napp:x:10:11::/home/app:/bin/sh\n";
        write("store/passwd", users).expect("written");
        // As in images built with Nix.
        symlink("/store/passwd", work.path().join("etc/passwd")).expect("a link");
        let root = Root::open(work.path()).expect("opened");
        let check = |requested: &str, expected: Option<(u32, u32, &[u32])>| {
            let found = look_up(requested, &root).ok();
            let found = found.as_ref().map(|it| (it.user, it.group, &it.groups[..]));
            assert_eq!(found, expected, "{requested}");
        };
        assert_eq!([10, 77].map(|user| home(user, &root)), ["/home/app", "/"]);
        check("app", Some((10, 11, &[11, 20])));
        check("10", Some((10, 11, &[11, 20])));
        check("app:extra", Some((10, 20, &[20])));
        check("77", Some((77, 0, &[0])));
        check("77:78", Some((77, 78, &[78])));
        check("moon", None);
        check("app:moon", None);
        check("app:", Some((10, 11, &[11, 20])));
        check(":78", Some((0, 78, &[78])));
    }
}
