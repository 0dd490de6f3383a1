//! Tests of the scripts that `pinfold shell` runs.

use std::io::{Seek, Write};
use std::process::{Output, Stdio};

use pinfold_server::Server;

use super::znodes::stdout_of;
use super::{Running, pinfold, server, text};

fn run_script(server: &Server, script: &[u8]) -> Output {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(script).unwrap();
    file.rewind().unwrap();
    pinfold(server, &["shell", "--connect-timeout", "20s"]).stdin(file).output().unwrap()
}

#[test]
fn script_continues_after_a_failed_command() {
    let script = b"create /a 'one two'\nnonsense\nget /a\ncreate /b # a comment\n\nls /\nget /c\n";
    let output = run_script(&server(), script);
    assert_eq!(text(&output.stdout), "/a\none two/b\na\nb\nzookeeper\n");
    assert!(text(&output.stderr).contains("nonsense"), "{output:?}");
    assert_eq!(output.status.code(), Some(125), "{output:?}");
}

#[test]
fn refused_line_changes_nothing_and_ends_the_script() {
    let server = server();
    stdout_of(&server, &["create", "/a", "old"]);
    for (line, reason) in [
        (&br"set /a C:\new\dir"[..], "single quotation marks"),
        (b"create /colour #ff0000", "is a comment"),
        (br#"queue submit /jobs {"rate":5}"#, "single quotation marks"),
        (b"set /a \"x", "a quotation mark is missing"),
        (b"set /a -", "cannot read standard input"),
        (b"queue submit /jobs", "cannot read standard input"),
        (b"set /a Gr\xf6\xdfe", "UTF-8"),
        (b"# old\rset /a new", "end each line with a line feed"),
        (b"l\0s\0 \0/\0", "UTF-8"),
    ] {
        let output = run_script(&server, &[b"# first\n", line, b"\ncreate /later\n"].concat());
        let error = text(&output.stderr);
        assert!(error.contains("line 2: ") && error.contains(reason), "{reason}: {error}");
        assert_eq!(output.status.code(), Some(125), "{error}");
    }
    assert_eq!(stdout_of(&server, &["ls", "/"]), "a\nzookeeper\n");
    assert_eq!(stdout_of(&server, &["get", "/a"]), "old");
}

#[test]
fn script_from_windows_stores_json_as_it_is_typed() {
    let script = "\u{feff}create /a {\"name\": \"Größe\"}\r\nget /a\r\n";
    let output = run_script(&server(), script.as_bytes());
    assert_eq!(text(&output.stdout), "/a\n{\"name\": \"Größe\"}", "{output:?}");
}

#[test]
fn program_cannot_consume_the_script() {
    // The comment is longer than the buffer of standard input.
    let script = format!("lock /lock -- cat\n{}\ncreate /last\n", "#".repeat(100_000));
    let output = run_script(&server(), script.as_bytes());
    assert!(output.stdout == b"/last\n", "{}", text(&output.stderr));
}

#[test]
fn line_runs_while_the_pipe_is_still_open() {
    let server = server();
    let mut command = pinfold(&server, &["shell"]);
    command.stdin(Stdio::piped());
    let mut shell = Running::start(command);
    writeln!(shell.child.stdin.as_ref().unwrap(), "create /first").unwrap();
    assert_eq!(shell.line(), "/first");
}
