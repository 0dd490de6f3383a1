//! Reads the files that the [`Tls`] options name.

use std::path::{Path, PathBuf};

use pinfold_system::internal::{read_settings_file, shown_path};

use crate::{Error, ErrorKind, Tls};

/// The files of a client, each with the contents that were last read from it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Files {
    pub(super) ca: Option<File>,
    pub(super) cert: Option<File>,
    pub(super) key: Option<File>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    option: &'static str,
    /// The path as it was given.
    name: PathBuf,
    /// The absolute path, which survives a change of the working directory. This is `None` for a
    /// pipe or a descriptor, which can only be read once.
    path: Option<PathBuf>,
    pub(super) bytes: Vec<u8>,
}

impl Files {
    pub(super) fn read(tls: &Tls) -> Result<Files, Error> {
        let read =
            |option, name: Option<&Path>| name.map(|name| File::read(option, name)).transpose();
        if tls.cert_file.is_none()
            && let Some(key) = &tls.key_file
        {
            return Err(file_error("tls_key_file", key, "tls_cert_file must also be set"));
        }
        let ca_file = tls.ca_file.as_deref().filter(|_| tls.verify != crate::Verify::None);
        Ok(Files {
            ca: read("tls_ca_file", ca_file)?,
            cert: read("tls_cert_file", tls.cert_file.as_deref())?,
            key: read("tls_key_file", tls.key_file.as_deref())?,
        })
    }

    /// Reads the files again. A file that cannot be read keeps its contents, and the error is
    /// returned.
    pub(super) fn read_again(&mut self) -> Result<(), Error> {
        let mut outcome = Ok(());
        for file in [&mut self.ca, &mut self.cert, &mut self.key].into_iter().flatten() {
            match file.path.as_ref().map(std::fs::read) {
                Some(Ok(bytes)) => file.bytes = bytes,
                Some(Err(error)) => outcome = Err(file.error(error)),
                None => {}
            }
        }
        outcome
    }
}

impl File {
    fn read(option: &'static str, name: &Path) -> Result<File, Error> {
        let bytes = read_settings_file(name).map_err(|error| file_error(option, name, error))?;
        let is_descriptor =
            ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|prefix| name.starts_with(prefix));
        let path = std::path::absolute(name).ok().filter(|path| path.is_file() && !is_descriptor);
        Ok(File { option, name: name.to_owned(), path, bytes })
    }

    /// Returns an error that names the option, the file and the cause.
    pub(super) fn error(&self, reason: impl std::fmt::Display) -> Error {
        file_error(self.option, &self.name, reason)
    }
}

fn file_error(option: &str, file: &Path, reason: impl std::fmt::Display) -> Error {
    let message = format!("cannot use {option} {}: {reason}", shown_path(file));
    Error::new(ErrorKind::InvalidArgument, message)
}
