//! Reads users from a JAAS file, Java's login configuration format.
//!
//! The file consists of sections of the form `Name { module flag key="value" ...; };`. The users
//! are the `user_<name>="<password>"` options of one section.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// Returns the users and passwords in `section`, or `None` if the section does not exist.
///
/// # Errors
///
/// Returns a description of the first syntax error, with its line number where possible.
pub(crate) fn users(text: &str, section: &str) -> Result<Option<Passwords>, String> {
    let mut scanner = Scanner { characters: text.chars().peekable(), line: 1 };
    let mut found = None;
    while let Some(token) = scanner.next()? {
        let Token::Word(name) = token else { return scanner.unexpected(&token) };
        scanner.expect('{')?;
        let users = scanner.section()?;
        if name == section && found.is_none() {
            found = Some(users);
        }
    }
    Ok(found)
}

/// The password of each user.
pub(crate) type Passwords = BTreeMap<String, Password>;

/// A password as it is written in the file.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(crate) struct Password {
    pub(crate) line: usize,
    pub(crate) text: String,
}

impl Password {
    /// Returns `true` if Java would expand a part of the password.
    pub(crate) fn has_placeholder(&self) -> bool {
        self.text.split_once("${").is_some_and(|(_, rest)| rest.contains('}'))
    }

    /// Returns `true` if the password is enclosed in single quotes, which are a part of it.
    pub(crate) fn has_single_quotes(&self) -> bool {
        self.text.len() > 1 && self.text.starts_with('\'') && self.text.ends_with('\'')
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

struct Scanner<'a> {
    characters: Peekable<Chars<'a>>,
    line: usize,
}

impl Scanner<'_> {
    /// Parses the modules of a section, including the closing brace and semicolon.
    fn section(&mut self) -> Result<Passwords, String> {
        let mut users = BTreeMap::new();
        loop {
            match self.next()? {
                Some(Token::Sign('}')) => {
                    self.expect(';')?;
                    return Ok(users);
                }
                Some(Token::Word(_module)) => self.options(&mut users)?,
                Some(token) => return self.unexpected(&token),
                None => return Err("unexpected end of file in a section".to_owned()),
            }
        }
    }

    /// Parses the flag, the options and the semicolon that follow a module's name.
    fn options(&mut self, users: &mut Passwords) -> Result<(), String> {
        let flags = ["required", "requisite", "sufficient", "optional"];
        match self.next()? {
            Some(Token::Word(flag)) if flags.contains(&flag.to_lowercase().as_str()) => {}
            Some(token) => return self.unexpected(&token),
            None => return Err("unexpected end of file after a module name".to_owned()),
        }
        loop {
            match self.next()? {
                Some(Token::Sign(';')) => return Ok(()),
                Some(Token::Word(key)) => {
                    self.expect('=')?;
                    match self.next()? {
                        Some(Token::Word(value)) => {
                            if let Some(user) = key.strip_prefix("user_") {
                                let password = Password { line: self.line, text: value };
                                users.insert(user.to_owned(), password);
                            }
                        }
                        Some(token) => return self.unexpected(&token),
                        None => return Err(format!("missing value for {key}")),
                    }
                }
                Some(token) => return self.unexpected(&token),
                None => return Err("missing semicolon after a module".to_owned()),
            }
        }
    }

    fn expect(&mut self, sign: char) -> Result<(), String> {
        match self.next()? {
            Some(Token::Sign(found)) if found == sign => Ok(()),
            Some(token) => {
                self.unexpected(&token).map_err(|error: String| format!("{error}, expected {sign}"))
            }
            None => Err(format!("unexpected end of file, expected {sign}")),
        }
    }

    fn unexpected<T>(&self, token: &Token) -> Result<T, String> {
        let line = self.line;
        Err(match token {
            // Do not include the word in the message, since it may be a password.
            Token::Word(_) => format!("line {line}: unexpected word"),
            Token::Sign(sign) => format!("line {line}: unexpected {sign}"),
        })
    }

    fn next(&mut self) -> Result<Option<Token>, String> {
        while let Some(character) = self.advance() {
            match character {
                '/' if self.characters.peek() == Some(&'/') => self.skip_line(),
                '/' if self.characters.peek() == Some(&'*') => self.skip_comment()?,
                '#' => self.skip_line(),
                '"' => return self.quoted().map(Some),
                '{' | '}' | ';' | '=' => return Ok(Some(Token::Sign(character))),
                _ if character.is_whitespace() => {}
                _ => {
                    let mut word = String::from(character);
                    while let Some(next) = self.characters.peek()
                        && !next.is_whitespace()
                        && !"{};=\"".contains(*next)
                    {
                        word.extend(self.advance());
                    }
                    return Ok(Some(Token::Word(word)));
                }
            }
        }
        Ok(None)
    }

    fn advance(&mut self) -> Option<char> {
        let character = self.characters.next();
        self.line += usize::from(character == Some('\n'));
        character
    }

    fn quoted(&mut self) -> Result<Token, String> {
        let line = self.line;
        let mut text = String::new();
        loop {
            match self.advance() {
                Some('"') => return Ok(Token::Word(text)),
                Some('\\') => match self.advance() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    other => text.extend(other),
                },
                Some('\n') | None => return Err(format!("line {line}: unterminated string")),
                Some(character) => text.push(character),
            }
        }
    }

    fn skip_line(&mut self) {
        while !matches!(self.advance(), Some('\n') | None) {}
    }

    fn skip_comment(&mut self) -> Result<(), String> {
        let line = self.line;
        self.advance();
        while let Some(character) = self.advance() {
            if character == '*' && self.characters.peek() == Some(&'/') {
                self.advance();
                return Ok(());
            }
        }
        Err(format!("line {line}: unterminated comment"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        // The syntax used by kazoo and by Apache's documentation.
        Server {
            org.apache.zookeeper.server.auth.DigestLoginModule required
                user_super="adminsecret" /* two
                lines */ user_bob="bob\"s;=}"
                user_jaas_user=plain;
        };
        Client { org.apache.zookeeper.server.auth.DigestLoginModule required
            username="bob" password="x"; };
    "#;

    #[test]
    fn users_are_read_from_the_requested_section() {
        let users = users(FILE, "Server").unwrap().unwrap();
        let expected = [("bob", "bob\"s;=}"), ("jaas_user", "plain"), ("super", "adminsecret")];
        assert!(users.iter().map(|(k, v)| (k.as_str(), v.text.as_str())).eq(expected));
        assert_eq!(super::users(FILE, "Client").unwrap().unwrap().len(), 0);
        assert_eq!(super::users(FILE, "Other").unwrap(), None);
    }

    #[test]
    fn placeholder_needs_a_dollar_sign_and_both_braces() {
        for (text, expected) in [("${a}", true), ("x${a}y", true), ("$a{}", false), ("}${", false)]
        {
            let password = Password { line: 1, text: text.to_owned() };
            assert_eq!(password.has_placeholder(), expected, "{text}");
        }
    }

    #[test]
    fn syntax_errors_report_the_line_but_not_passwords() {
        let texts = [
            "Server",
            "Server {",
            "Server { m required",
            "Server { m required user_a=\"b\"; }",
            "Server { m user_a=\"b\"; };",
            "Server { m required user_a=\"b; };",
            "\n;",
            "/* x",
            "Server { m required user_a ; };",
            "Server { m required user_a= ; };",
        ];
        for text in texts {
            assert!(users(text, "Server").is_err(), "{text}");
        }
        assert!(users("\n\n}", "Server").unwrap_err().contains("line 3"));
        assert!(!users("Server { m secret", "Server").unwrap_err().contains("secret"));
    }
}
