//! Adapts a sample to this machine by rewriting its paths, hosts and ports.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use pinfold_testkit::free_port;

use super::sample::{self, Sample};
use super::stores::Stores;

const PORT_SETTINGS: &[&str] = &[
    "clientPort",
    "secureClientPort",
    "observerMasterPort",
    "admin.serverPort",
    "metricsProvider.httpPort",
    "metricsProvider.httpsPort",
];
/// Settings whose values are paths. Settings that end with `.location` are handled separately.
const PATH_SETTINGS: &[&str] = &["dataDir", "dataLogDir", "dynamicConfigFile"];
/// Host names that are valid on every machine and therefore stay unchanged.
const LOCAL_HOSTS: &[&str] = &["localhost", "127.0.0.1", "0.0.0.0"];

/// The configuration of one server of a sample.
#[derive(Default)]
pub(crate) struct Instance {
    /// The `N` in the server's `server.N` line, or 1 for a standalone server.
    pub(super) id: u64,
    /// The working directory, which contains all of the server's files.
    pub(super) dir: PathBuf,
    /// The plaintext client address, if the sample gives this server one.
    pub(super) address: Option<String>,
    /// The address for TLS clients, if the sample gives this server one.
    pub(super) secure_address: Option<String>,
    /// The local ports that stand for those of the sample, on all of its servers.
    pub(super) ports: Vec<u16>,
    pub(super) jvm_flags: Vec<String>,
    files: Vec<(PathBuf, String)>,
    /// The paths of the TLS stores, each with the key of its setting.
    stores: Vec<(PathBuf, String)>,
    /// The replacements made for this instance, as `(local string, original string)` pairs.
    substitutions: Vec<(String, String)>,
}

impl Instance {
    /// Returns one instance per server of `sample`, each in its own subdirectory of `dir`.
    pub(crate) fn for_sample(sample: &Sample, dir: &Path) -> Vec<Instance> {
        let (mut ports, ids) = (Ports::default(), sample.server_ids());
        let ids = if ids.is_empty() { [1].into() } else { ids };
        let mut instances: Vec<_> =
            ids.into_iter().map(|id| Instance::new(sample, id, dir, &mut ports)).collect();
        for instance in &mut instances {
            instance.ports.extend(ports.0.values());
            let ports = ports.0.iter().map(|((_, port), free)| (free.to_string(), port.clone()));
            instance.substitutions.extend(ports);
        }
        instances
    }

    fn new(sample: &Sample, id: u64, dir: &Path, ports: &mut Ports) -> Instance {
        let dir = dir.join(id.to_string());
        let substitutions = vec![(dir.display().to_string(), String::new())];
        let mut instance = Instance { id, dir, substitutions, ..Instance::default() };
        let overrides = sample.overrides.iter().filter(|(server, _)| *server == id);
        let overrides: Vec<&String> = overrides.map(|(_, line)| line).collect();
        let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
        let shared =
            sample.lines.iter().filter(|line| overrides.iter().all(|o| key(o) != key(line)));
        let lines = shared.chain(overrides.iter().copied());
        let mut config: String = lines.map(|line| instance.rewrite(line, ports) + "\n").collect();
        if !config.contains("4lw.commands.whitelist") {
            config.push_str("4lw.commands.whitelist=conf, ruok\n");
        }
        if !sample.server_ids().is_empty() {
            let data_dir =
                sample.lines.iter().find_map(|line| line.trim().strip_prefix("dataDir="));
            let myid = instance.local_path(data_dir.unwrap_or_default()).join("myid");
            instance.files.push((myid, format!("{id}\n")));
        }
        for (path, content) in &sample.files {
            let lines = content.lines().map(|line| instance.rewrite(line, ports) + "\n").collect();
            instance.files.push((instance.local_path(path), lines));
        }
        instance.files.push((instance.config_path(), config));
        let flags = sample.jvm_flags.iter().map(|flag| match flag.split_once("=/") {
            Some((name, path)) => format!("{name}={}", instance.local_path(path).display()),
            None => flag.clone(),
        });
        instance.jvm_flags = flags.collect();
        instance
    }

    pub(super) fn config_path(&self) -> PathBuf {
        self.dir.join("zoo.cfg")
    }

    /// Empties the instance's directory and writes its files there.
    pub(crate) fn write_files(&self, stores: &Stores) -> io::Result<()> {
        if self.dir.exists() {
            fs::remove_dir_all(&self.dir)?;
        }
        for (path, text) in &self.files {
            if path.as_os_str().to_string_lossy().ends_with('/') {
                fs::create_dir_all(path)?;
                continue;
            }
            fs::create_dir_all(path.parent().unwrap_or(&self.dir))?;
            fs::write(path, text)?;
        }
        for (path, key) in &self.stores {
            fs::create_dir_all(path.parent().unwrap_or(&self.dir))?;
            fs::copy(stores.for_setting(key), path)?;
        }
        Ok(())
    }

    /// Writes zoo.cfg again and keeps only its current `dynamicConfigFile` line, as the start
    /// script of Pravega's operator does.
    pub(super) fn regenerate_config(&self) -> io::Result<()> {
        let path = self.config_path();
        let is_pointer = |line: &&str| line.starts_with("dynamicConfigFile=");
        let current = fs::read_to_string(&path)?;
        let original = self.files.iter().filter(|(file, _)| *file == path);
        let settings = original.flat_map(|(_, text)| text.lines()).filter(|line| !is_pointer(line));
        let lines = Vec::from_iter(settings.chain(current.lines().filter(is_pointer)));
        fs::write(&path, lines.join("\n"))
    }

    /// Returns `true` if the server has yet to point its zoo.cfg to a dynamic file of its own.
    pub(super) fn awaits_rewrite(&self) -> io::Result<bool> {
        let config = fs::read_to_string(self.config_path())?;
        Ok(config.contains("reconfigEnabled=true") && !config.contains("zoo.cfg.dynamic."))
    }

    pub(super) fn has_client_port(&self) -> bool {
        self.address.is_some() || self.secure_address.is_some()
    }

    /// Replaces the local paths and ports in `text` with the sample's original ones.
    pub(super) fn restore_original(&self, text: &str) -> String {
        self.substitutions.iter().fold(text.to_owned(), |text, (new, old)| text.replace(new, old))
    }

    /// Maps an absolute or relative path of the sample into the instance's directory.
    fn local_path(&self, path: &str) -> PathBuf {
        PathBuf::from(format!("{}/{}", self.dir.display(), path.trim_start_matches(['/', '.'])))
    }

    /// Rewrites one configuration line so that it works on this machine.
    fn rewrite(&mut self, line: &str, ports: &mut Ports) -> String {
        let Some((key, value)) = line.split_once('=') else { return line.to_owned() };
        let name = key.trim();
        let value = if PORT_SETTINGS.contains(&name) && value != "-1" {
            let port = ports.get(self.id, value);
            let address = Some(format!("127.0.0.1:{port}"));
            match name {
                "clientPort" => self.address = self.address.take().or(address),
                "secureClientPort" => self.secure_address = address,
                _ => {}
            }
            port.to_string()
        } else if let Some(server) = sample::server_id(line) {
            // Java escapes colons when it writes a properties file.
            let local = ports.rewrite_addresses(server, &value.replace("\\:", ":"));
            if server == self.id {
                let address = |index| {
                    let port = local.split(';').nth(index)?.rsplit(':').next()?;
                    (!port.is_empty()).then(|| format!("127.0.0.1:{port}"))
                };
                self.address = address(1).or(self.address.take());
                self.secure_address = address(2).or(self.secure_address.take());
            }
            if value.contains("\\:") { local.replace(':', "\\:") } else { local }
        } else if name.ends_with(".location") {
            self.stores.push((self.local_path(value), name.to_owned()));
            self.local_path(value).display().to_string()
        } else if PATH_SETTINGS.contains(&name) && value.starts_with('/') {
            self.local_path(value).display().to_string()
        } else if name == "4lw.commands.whitelist" {
            format!("{value}, conf, ruok")
        } else {
            return line.to_owned();
        };
        format!("{key}={value}")
    }
}

/// Maps a server ID and a port of the sample to a free local port.
#[derive(Default)]
struct Ports(BTreeMap<(u64, String), u16>);

impl Ports {
    fn get(&mut self, server: u64, port: &str) -> u16 {
        // We avoid ports that are multiples of 100. A timeout or a size could have the same value,
        // and `restore_original` would mistake that value for the port.
        let allocate = || std::iter::repeat_with(free_port).find(|port| port % 100 != 0);
        let entry = self.0.entry((server, port.trim().to_owned()));
        *entry.or_insert_with(|| allocate().unwrap_or_default())
    }

    /// Replaces the hosts and ports in a value of the form `host:port:port:role|...;host:port`.
    fn rewrite_addresses(&mut self, server: u64, text: &str) -> String {
        let mut local = String::new();
        for part in text.split_inclusive([':', ';', '|']) {
            let word = part.trim_end_matches([':', ';', '|']);
            let is_role = ["participant", "observer"].contains(&&*word.to_lowercase());
            match word.trim().parse::<u16>() {
                Ok(_) => local.push_str(&self.get(server, word).to_string()),
                Err(_) if word.is_empty() || is_role || LOCAL_HOSTS.contains(&word) => {
                    local += word
                }
                Err(_) => local.push_str("127.0.0.1"),
            }
            local.push_str(&part[word.len()..]);
        }
        local
    }
}
