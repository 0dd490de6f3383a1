//! Reads the CPU time of processes together with all their descendants.

use std::time::Duration;

/// The unit of the times in `/proc`, which is the same on every CPU that Pinfold supports.
const TICK: Duration = Duration::from_millis(10);

struct Process {
    id: u32,
    parent: u32,
    /// The user and system time of the process, and of the children that it has waited for.
    ticks: u32,
}

/// Returns the CPU time that each group of processes and their descendants have used so far.
pub(super) fn cpu_times<const N: usize>(groups: [&[u32]; N]) -> [Duration; N] {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    // Not every entry is a process, and a process may exit at any time.
    let lines = entries.filter_map(|entry| std::fs::read_to_string(entry.path().join("stat")).ok());
    let all: Vec<Process> = lines.filter_map(|line| parse(&line)).collect();
    groups.map(|roots| TICK * ticks(&all, &|process| roots.contains(&process.id)))
}

/// Parses `/proc/ID/stat`, whose second field is a name that may contain any character.
fn parse(line: &str) -> Option<Process> {
    let (id, rest) = (line.split_once(' ')?.0, line.rsplit_once(") ")?.1);
    let fields: Vec<&str> = rest.split(' ').collect();
    let ticks = fields.get(11..15)?.iter().map(|it| it.parse::<u32>().ok()).sum::<Option<_>>()?;
    Some(Process { id: id.parse().ok()?, parent: fields[1].parse().ok()?, ticks })
}

fn ticks(all: &[Process], is_root: &dyn Fn(&Process) -> bool) -> u32 {
    let of_tree = |root: &Process| root.ticks + ticks(all, &|child| child.parent == root.id);
    all.iter().filter(|process| is_root(process)).map(of_tree).sum()
}

#[cfg(test)]
mod tests {
    use super::{parse, ticks};

    #[test]
    fn time_includes_all_descendants_and_no_other_process() {
        let all = [
            "10 (node) S 1 0 0 0 -1 0 0 0 0 0 1 2 4 8 20",
            "11 (a) b) R 10 0 0 0 -1 0 0 0 0 0 16 0 0 0 20",
            "12 (child) R 11 0 0 0 -1 0 0 0 0 0 0 32 0 0 20",
            "13 (other) R 1 0 0 0 -1 0 0 0 0 0 64 0 0 0 20",
        ];
        let all = all.map(|line| parse(line).unwrap());
        assert_eq!(ticks(&all, &|process| process.id == 10), 63);
    }
}
