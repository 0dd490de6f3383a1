//! Reads how an ELF or Mach-O file was linked, on any machine.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, bail};
use fs_err as fs;
use object::read::elf::ElfFile64;
use object::read::macho::{LoadCommandVariant, MachOFile64};
use object::{Architecture, BinaryFormat, File, ImportFlags, Object, elf, macho};

/// The exports and run-time requirements of a program or shared library.
#[derive(Clone, Debug)]
pub(crate) struct Binary {
    pub(crate) format: BinaryFormat,
    pub(crate) architecture: Architecture,
    /// The exported symbols, as C names them.
    pub(crate) exports: BTreeSet<String>,
    /// The shared libraries that the file loads.
    pub(crate) libraries: Vec<String>,
    /// The soname or install name.
    pub(crate) name: Option<String>,
    /// The oldest version of glibc or macOS that can load the file.
    pub(crate) minimum_version: Option<(u32, u32)>,
    /// Whether the file has a Mach-O code signature.
    pub(crate) is_signed: bool,
    /// The position of the Mach-O string table in the file, or 0 if there is none.
    pub(crate) string_table_offset: u32,
}

impl Binary {
    /// Reads the 64-bit ELF or Mach-O file at `path`.
    pub(crate) fn read(path: &Path) -> Result<Binary> {
        Binary::parse(&fs::read(path)?).with_context(|| format!("cannot parse {}", path.display()))
    }

    fn parse(bytes: &[u8]) -> Result<Binary> {
        let file = File::parse(bytes)?;
        let prefix: &[u8] = if file.format() == BinaryFormat::MachO { b"_" } else { b"" };
        let c_name = |symbol: &[u8]| text(symbol.strip_prefix(prefix).unwrap_or(symbol));
        let mut binary = Binary {
            format: file.format(),
            architecture: file.architecture(),
            exports: BTreeSet::new(),
            libraries: Vec::new(),
            name: None,
            minimum_version: None,
            is_signed: false,
            string_table_offset: 0,
        };
        for export in file.exports()? {
            binary.exports.extend(export?.name().into_name().map(c_name));
        }
        for library in file.import_libraries()? {
            binary.libraries.push(text(library?.name()));
        }
        for import in file.imports()? {
            if let ImportFlags::Elf { version: Some(version), .. } = import?.flags() {
                binary.minimum_version = binary.minimum_version.max(glibc_version(&text(version)));
            }
        }
        match &file {
            File::Elf64(file) => binary.read_dynamic_table(file)?,
            File::MachO64(file) => binary.read_load_commands(file)?,
            _ => bail!("the file is neither 64-bit ELF nor 64-bit Mach-O"),
        }
        Ok(binary)
    }

    fn read_dynamic_table(&mut self, file: &ElfFile64<'_>) -> Result<()> {
        let table = file.elf_dynamic_table()?;
        if let Some(entry) = table.iter().find(|entry| entry.tag == elf::DT_SONAME) {
            self.name = Some(text(table.string(entry)?));
        }
        Ok(())
    }

    fn read_load_commands(&mut self, file: &MachOFile64<'_>) -> Result<()> {
        let endian = file.endian();
        let mut commands = file.macho_load_commands()?;
        while let Some(command) = commands.next()? {
            self.is_signed |= command.cmd() == macho::LC_CODE_SIGNATURE;
            match command.variant()? {
                LoadCommandVariant::IdDylib(id) => {
                    self.name = Some(text(command.string(endian, id.dylib.name)?));
                }
                LoadCommandVariant::BuildVersion(build, ..) => {
                    let version = build.minos.get(endian);
                    self.minimum_version = Some((version.major().into(), version.minor().into()));
                }
                LoadCommandVariant::Symtab(table) => {
                    self.string_table_offset = table.stroff.get(endian);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the major and minor number of a symbol version such as `GLIBC_2.2.5`.
fn glibc_version(symbol_version: &str) -> Option<(u32, u32)> {
    let mut numbers = symbol_version.strip_prefix("GLIBC_")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
