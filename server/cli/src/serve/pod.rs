//! Derives the server ID from the name of a Kubernetes pod, for images that have no shell.

use std::{fs, io};

use pinfold_server::internal::{check_protections, read_myid};
use pinfold_server::{Config, ServerError};
use pinfold_storage::{Error, FileSystem, OsFileSystem};

/// Returns the ID of the server in the pod `name`. Ordinals start at 0 and IDs at 1.
pub(super) fn server_id(name: &str) -> Result<u64, &'static str> {
    let ordinal = name.rsplit_once('-').and_then(|(_, ordinal)| ordinal.parse::<u32>().ok());
    let ordinal = ordinal.ok_or("the name must end with '-' and a number, such as pinfold-0")?;
    Ok(u64::from(ordinal) + 1)
}

/// Writes `id` to the `myid` file in the data directory. Fails if the file contains another ID,
/// because the volume then belongs to another server.
pub(super) fn write_id(config: &Config, id: u64) -> Result<(), ServerError> {
    check_protections(config, id)?;
    let data_dir = &config.data_dir;
    let path = data_dir.join("myid");
    let stored = match read_myid(data_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        result => {
            result.map_err(|source| Error::Io { action: "read", path: path.clone(), source })?
        }
    };
    match stored.as_str() {
        // The file is not synced. If a crash leaves it empty, the next start writes it again.
        "" => OsFileSystem
            .create_private_dir(data_dir)
            .and_then(|()| fs::write(&path, format!("{id}\n")))
            .map_err(|source| Error::Unwritable { path: data_dir.clone(), source }.into()),
        line if line.parse() == Ok(id) => Ok(()),
        line => Err(ServerError::Identity {
            path,
            reason: format!(
                "contains {line:?}, but --pod-name gives the ID {id}; mount this pod's own volume"
            ),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_the_ordinal_plus_one() {
        assert_eq!(server_id("pinfold-0"), Ok(1));
        assert_eq!(server_id("zone-2-pinfold-11"), Ok(12));
        for name in ["", "7", "pinfold", "pinfold-", "pinfold-x", "$(POD_NAME)"] {
            assert!(server_id(name).is_err(), "{name}");
        }
    }

    #[test]
    fn another_servers_id_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let config = Config { data_dir: data.clone(), ..Config::default() };
        write_id(&config, 2).unwrap();
        write_id(&config, 2).unwrap();
        let error = write_id(&config, 3).unwrap_err().to_string();
        assert!(error.contains("contains \"2\", but --pod-name gives the ID 3"), "{error}");
        assert_eq!(fs::read_to_string(data.join("myid")).unwrap(), "2\n");
    }
}
