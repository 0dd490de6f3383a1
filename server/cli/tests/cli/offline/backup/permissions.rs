//! Tests of who can read a server's files, and the result of a backup, a restore or a conversion.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};

use pinfold_server::Server;

use super::{Scratch, files, tree};

const GROUP_READ: u32 = 0o040;

impl Scratch {
    /// Creates the directory `name` if it is missing, and sets its mode.
    fn directory(&self, name: &str, mode: u32) {
        fs::create_dir_all(self.path(name)).unwrap();
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).unwrap();
    }

    /// Creates a directory of another user. Only root can; other users keep it for themselves.
    fn foreign_directory(&self, name: &str, mode: u32) {
        fs::create_dir_all(self.path(name)).unwrap();
        let _ = chown(self.path(name), Some(4321), Some(4321));
        self.directory(name, mode);
    }

    fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().unwrap().mode()
    }

    /// Returns the mode that the umask of the tests gives to a new directory.
    fn default_mode(&self) -> u32 {
        fs::create_dir_all(self.path("plain")).unwrap();
        self.mode("plain")
    }

    /// Asserts which of the group and the other users can read everything below `name`.
    fn assert_readers(&self, name: &str, expected: u32) {
        let expected = expected & self.default_mode();
        for path in tree(&self.path(name)).keys() {
            assert_eq!(path.metadata().unwrap().mode() & 0o044, expected, "{path:?}");
        }
    }
}

#[test]
fn server_shares_its_files_only_with_the_group_of_a_provided_directory() {
    let scratch = Scratch::new();
    scratch.directory("provided", 0o755);
    scratch.directory("volume", 0o2777);
    for (name, group_bits) in [("parent/new", 0), ("provided", 0o050), ("volume/new", 0o050)] {
        scratch.create(name, "/secret");
        assert_eq!(scratch.mode(name) & 0o050, group_bits & scratch.default_mode(), "{name}");
        scratch.assert_readers(name, GROUP_READ);
    }
    assert_eq!(scratch.mode("parent/new") & 0o777, 0o700);
    assert_eq!(scratch.mode("volume/new") & 0o007, 0);
    assert_eq!(scratch.mode("parent") & 0o777, scratch.default_mode() & 0o777);
}

#[test]
fn temporary_directory_log_directory_and_audit_file_are_closed_to_others() {
    let scratch = Scratch::new();
    let temporary = Server::start().unwrap();
    assert_eq!(temporary.data_dir().metadata().unwrap().mode() & 0o077, 0);

    let mut builder = Server::builder().data_dir(scratch.path("data"));
    for (key, name) in [("dataLogDir", "logs"), ("pinfold.auditFile", "audit")] {
        builder = builder.property(key, scratch.path(name).to_str().unwrap()).unwrap();
    }
    builder.property("audit.enable", "true").unwrap().start().unwrap().stop().unwrap();
    assert_eq!(scratch.mode("logs") & 0o077, 0);
    assert_eq!(scratch.mode("audit") & 0o007, 0);
}

#[test]
fn open_directories_of_an_earlier_release_are_closed_to_others() {
    let scratch = Scratch::populated();
    let directories = ["data/log", "data/snapshots", "backup/log", "backup/snapshots"];
    for name in directories {
        scratch.directory(name, 0o2775);
    }
    scratch.create("data", "/later");
    scratch.json("backup data backup");
    assert_eq!(directories.map(|name| scratch.mode(name) & 0o7777), [0o2770; 4]);
}

#[test]
fn new_copy_of_an_open_source_is_private() {
    let scratch = Scratch::populated();
    for name in [".", "data", "data/log", "data/snapshots"] {
        scratch.directory(name, 0o755);
    }
    scratch.json("backup data saved");
    scratch.json("restore data restored");
    scratch.json("export --zookeeper exported --data-dir data");
    for name in ["saved", "restored", "exported"] {
        assert_eq!(scratch.mode(name) & 0o077, 0, "{name}");
        for path in tree(&scratch.path(name)).keys() {
            assert_eq!(path.metadata().unwrap().mode() & 0o007, 0, "{path:?}");
        }
    }
}

#[test]
fn set_group_id_folder_shares_a_backup_unless_the_source_excludes_its_own_group() {
    let scratch = Scratch::populated();
    scratch.directory(".", 0o700);
    scratch.directory("data", 0o750);
    scratch.foreign_directory("shipped", 0o2750);
    scratch.json("backup data shipped/monday");
    scratch.create("data", "/later");
    scratch.json("backup data shipped/monday");
    scratch.assert_readers("shipped", GROUP_READ);

    scratch.directory("data", 0o700);
    let private = scratch.run("backup data shipped/tuesday");
    assert!(private.err.contains("the group of shipped/tuesday cannot read"), "{private:?}");
    scratch.assert_readers("shipped/tuesday", 0);
}

#[test]
fn restore_and_conversions_are_as_private_as_their_source() {
    let scratch = Scratch::populated();
    scratch.directory(".", 0o755);
    scratch.directory("data", 0o700);
    scratch.json("restore data parent/restored --data-log-dir logs");
    scratch.json("export --zookeeper exported --data-dir data");
    // Only the snapshot's own mode protects the next two sources.
    scratch.directory("exported", 0o755);
    scratch.directory("exported/version-2", 0o755);
    scratch.json("import --zookeeper exported --data-dir imported");
    let snapshot = files(&scratch.path("exported"), "version-2").remove(0);
    fs::rename(snapshot, scratch.path("snapshot")).unwrap();
    scratch.json("restore snapshot from-file");
    for name in ["parent", "logs", "imported", "from-file"] {
        scratch.assert_readers(name, 0);
    }
    assert_eq!(scratch.mode("snapshot") & 0o077, 0);
    assert_eq!(scratch.mode("parent"), scratch.default_mode());
}

#[test]
fn restore_keeps_the_access_of_the_data_directory_group() {
    let scratch = Scratch::populated();
    scratch.directory("backup", 0o700);
    scratch.foreign_directory("service", 0o750);
    scratch.json("restore backup service");
    scratch.assert_readers("service", GROUP_READ);
}

#[test]
fn private_export_belongs_to_the_owner_of_the_zookeeper_directory() {
    let scratch = Scratch::populated();
    scratch.directory("data", 0o700);
    scratch.foreign_directory("zookeeper", 0o755);
    scratch.json("export --zookeeper zookeeper --data-dir data");
    scratch.assert_readers("zookeeper", 0);
    let owner = scratch.path("zookeeper").metadata().unwrap().uid();
    for path in tree(&scratch.path("zookeeper")).keys() {
        assert_eq!(path.metadata().unwrap().uid(), owner, "{path:?}");
    }
}
