//! The SASL DIGEST-MD5 mechanism (RFC 2831), as used by ZooKeeper.
//!
//! **Warning:** MD5 and DIGEST-MD5 are obsolete (RFC 6331). DIGEST-MD5 only protects the password
//! from passive eavesdroppers, so use it over TLS. We support it because it is the only
//! password-based SASL mechanism that ZooKeeper offers.
//!
//! An exchange consists of the server's challenge, the client's response and the server's proof.
//! Only authentication is supported, without integrity protection or encryption.

use md5::{Digest, Md5};

pub use crate::records::{SASL_SERVER as SERVER, SASL_SERVICE as SERVICE};

/// The maximum accepted message size, in bytes. The RFC allows 2048 bytes for a challenge and 4096
/// bytes for a response.
const MAX_MESSAGE: usize = 4096;

/// Error returned when a DIGEST-MD5 exchange fails. The message is meant for logs and never
/// contains a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("DIGEST-MD5: {0}")]
pub struct DigestError(String);

fn fail<T>(reason: impl Into<String>) -> Result<T, DigestError> {
    Err(DigestError(reason.into()))
}

/// Returns the challenge that the server sends to start an exchange. The nonce must not be reused
/// across exchanges.
pub fn challenge(realm: &str, nonce: &str) -> String {
    format!("realm=\"{}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess", escape(realm))
}

/// The client's response to a challenge, along with the proof that the server must send back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The response to send to the server.
    pub response: String,
    /// The expected `rspauth` value. The server sends this value to prove that it knows the
    /// password.
    expected: String,
}

impl Answer {
    /// Computes the response to a challenge.
    ///
    /// `uri` has the form `service/server`. The `cnonce` must not be reused across exchanges.
    ///
    /// # Errors
    /// Returns an error if the challenge is malformed or does not offer `qop=auth`.
    pub fn new(
        challenge: &[u8],
        user: &str,
        password: &str,
        uri: &str,
        cnonce: &str,
    ) -> Result<Answer, DigestError> {
        let directives = Directives::parse(challenge)?;
        if directives.get("algorithm") != Some("md5-sess") {
            return fail("the challenge does not use the md5-sess algorithm");
        }
        if let Some(offered) = directives.get("qop")
            && !offered.split(',').any(|qop| qop.trim() == "auth")
        {
            return fail(format!("the server offers qop={offered}, but only auth is supported"));
        }
        let Some(nonce) = directives.get("nonce") else {
            return fail("the challenge has no nonce");
        };
        let realm = directives.get("realm").unwrap_or("");
        let proof = Proof { user, realm, password, nonce, cnonce, uri, authzid: None };
        let quoted_realm = match directives.get("realm") {
            Some(realm) => format!("realm=\"{}\",", escape(realm)),
            None => String::new(),
        };
        let response = format!(
            "charset=utf-8,username=\"{}\",{quoted_realm}nonce=\"{}\",nc=00000001,\
             cnonce=\"{cnonce}\",digest-uri=\"{uri}\",maxbuf=65536,response={},qop=auth",
            escape(user),
            escape(nonce),
            proof.value("AUTHENTICATE"),
        );
        Ok(Answer { response, expected: proof.value("") })
    }

    /// Verifies that the server knows the password.
    ///
    /// # Errors
    /// Returns an error if the proof is malformed, missing or incorrect.
    pub fn check(&self, proof: &[u8]) -> Result<(), DigestError> {
        let directives = Directives::parse(proof)?;
        match directives.get("rspauth") {
            Some(value) if constant_time_eq(value, &self.expected) => Ok(()),
            Some(_) => fail("the server does not know the password"),
            None => fail("the server sent no proof: rspauth is missing"),
        }
    }
}

/// The result of successfully authenticating a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The name of the authenticated user.
    pub user: String,
    /// The reply to send to the client. It proves that the server also knows the password.
    pub proof: String,
}

/// Verifies a client's response to the challenge that was issued with `nonce`.
///
/// # Errors
/// Returns an error if the response is malformed, if it was made for a different challenge or
/// server, if the user is unknown, or if the password is wrong. The caller must not reveal the
/// reason to the client.
pub fn verify(
    response: &[u8],
    realm: &str,
    nonce: &str,
    uri: &str,
    password_of: impl FnOnce(&str) -> Option<String>,
) -> Result<Verified, DigestError> {
    let directives = Directives::parse(response)?;
    let required = |name: &str| match directives.get(name) {
        Some(value) => Ok(value),
        None => fail(format!("the response has no {name} directive")),
    };
    let user = required("username")?;
    if !constant_time_eq(required("nonce")?, nonce) {
        return fail("the nonce does not match the challenge sent on this connection");
    }
    if directives.get("realm").unwrap_or("") != realm {
        return fail("the realm does not match the challenge");
    }
    // Each connection performs a single exchange, so the nonce count is always 1.
    if u32::from_str_radix(required("nc")?, 16) != Ok(1) {
        return fail("the nonce count must be 1");
    }
    if directives.get("qop").unwrap_or("auth") != "auth" {
        return fail("only qop=auth is supported");
    }
    if !required("digest-uri")?.eq_ignore_ascii_case(uri) {
        return fail("the digest-uri refers to a different server");
    }
    let authzid = directives.get("authzid");
    let given = required("response")?;
    let cnonce = required("cnonce")?;
    let Some(password) = password_of(user) else { return fail(format!("unknown user {user:?}")) };
    let uri = required("digest-uri")?;
    let proof = Proof { user, realm, password: &password, nonce, cnonce, uri, authzid };
    if !constant_time_eq(given, &proof.value("AUTHENTICATE")) {
        return fail(format!("wrong password for user {user:?}"));
    }
    Ok(Verified { user: user.to_owned(), proof: format!("rspauth={}", proof.value("")) })
}

/// The inputs used to compute the client's response and the server's proof.
struct Proof<'a> {
    user: &'a str,
    realm: &'a str,
    password: &'a str,
    nonce: &'a str,
    cnonce: &'a str,
    uri: &'a str,
    authzid: Option<&'a str>,
}

impl Proof<'_> {
    /// Computes the digest. `method` is `AUTHENTICATE` for the client's response and empty for the
    /// server's proof.
    fn value(&self, method: &str) -> String {
        let secret = Md5::new()
            .chain_update(encode_for_hash(self.user))
            .chain_update(":")
            .chain_update(encode_for_hash(self.realm))
            .chain_update(":")
            .chain_update(encode_for_hash(self.password))
            .finalize();
        let mut session = Md5::new()
            .chain_update(secret)
            .chain_update(format!(":{}:{}", self.nonce, self.cnonce));
        if let Some(authzid) = self.authzid {
            session.update(format!(":{authzid}"));
        }
        let session = hex(&session.finalize());
        let target = hex(&Md5::digest(format!("{method}:{}", self.uri)));
        let nonce = self.nonce;
        let cnonce = self.cnonce;
        let text = format!("{session}:{nonce}:00000001:{cnonce}:auth:{target}");
        hex(&Md5::digest(text))
    }
}

/// Encodes a name or password for hashing. Uses Latin-1 if it can represent the text, and UTF-8
/// otherwise.
fn encode_for_hash(text: &str) -> Vec<u8> {
    let latin: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(u32::from(c)).ok()).collect();
    latin.unwrap_or_else(|| text.as_bytes().to_vec())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"")
}

/// Compares two strings in constant time, so that timing does not reveal where they differ.
fn constant_time_eq(left: &str, right: &str) -> bool {
    left.len() == right.len()
        && left.bytes().zip(right.bytes()).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

/// The directives of a message, parsed from a list such as `name=value,name="value"`.
struct Directives(Vec<(String, String)>);

impl Directives {
    fn parse(message: &[u8]) -> Result<Directives, DigestError> {
        if message.len() > MAX_MESSAGE {
            return fail(format!(
                "the message is {} bytes, but the limit is {MAX_MESSAGE}",
                message.len()
            ));
        }
        let Ok(text) = std::str::from_utf8(message) else {
            return fail("the message is not valid UTF-8");
        };
        let mut directives = Directives(Vec::new());
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches([',', ' ', '\t', '\r', '\n']);
            if rest.is_empty() {
                return Ok(directives);
            }
            let Some((name, remainder)) = rest.split_once('=') else {
                return fail("the message has a directive without a value");
            };
            let (value, remainder) = parse_value(remainder.trim_start())?;
            let name = name.trim().to_ascii_lowercase();
            if directives.get(&name).is_some() {
                return fail(format!("duplicate {name} directive"));
            }
            directives.0.push((name, value));
            rest = remainder.trim_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return fail("directives must be separated by commas");
            }
        }
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Parses a quoted or unquoted value and returns it along with the remaining input.
fn parse_value(text: &str) -> Result<(String, &str), DigestError> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(',').unwrap_or(text.len());
        return Ok((text[..end].trim_end().to_owned(), &text[end..]));
    };
    let mut value = String::new();
    let mut characters = quoted.char_indices();
    while let Some((index, character)) = characters.next() {
        match character {
            '"' => return Ok((value, &quoted[index + 1..])),
            '\\' => match characters.next() {
                Some((_, escaped)) => value.push(escaped),
                None => break,
            },
            _ => value.push(character),
        }
    }
    fail("a quoted value is missing its closing quote")
}

#[cfg(test)]
mod tests {
    use super::*;

    const URI: &str = "zookeeper/zk-sasl-md5";

    /// Exchanges recorded between Java's SASL client and server. The columns are user, password,
    /// nonce, cnonce, response and proof. The Java client also sends the user name as `authzid`.
    const JAVA_VECTORS: [[&str; 6]; 2] = [
        [
            "bob",
            "secret",
            "qtLGC0D+gs8Opx8WEsXSJ5cQVe/ymYo39S6pUKG5",
            "a73chaayXm1bFNDbcL0KTq77qXcMsXp+8TPuTilS",
            "9ec59c3886020a9c8664981fe621afba",
            "dc753145f46fc26486381d94dd21a469",
        ],
        [
            "müller",
            "gehüim",
            "swfYbSx8dtR2iuxExLpQHjpreJci2etazCjdtDXg",
            "shCV9CI3XOoJu7Z7mbN2LT+L1uCj/wjb2HT6BFCv",
            "c96a873ef791822483dccfee6140ea07",
            "eff42fc2db5370cbae5ad676fbce7227",
        ],
    ];

    fn java_response([user, _, nonce, cnonce, response, _]: [&str; 6]) -> String {
        format!(
            "charset=utf-8,username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",\
             nc=00000001,cnonce=\"{cnonce}\",digest-uri=\"{URI}\",maxbuf=65536,\
             response={response},qop=auth,authzid=\"{user}\""
        )
    }

    #[test]
    fn verifies_responses_from_java_client() {
        for vector in JAVA_VECTORS {
            let [user, password, nonce, _, _, rspauth] = vector;
            let response = java_response(vector);
            let known = |name: &str| (name == user).then(|| password.to_owned());
            let verified = verify(response.as_bytes(), SERVER, nonce, URI, known).unwrap();
            assert_eq!(verified.proof, format!("rspauth={rspauth}"));
            assert_eq!(verified.user, user);
            let wrong = |_: &str| Some("wrong".to_owned());
            let error = verify(response.as_bytes(), SERVER, nonce, URI, wrong).unwrap_err();
            assert!(error.to_string().contains("wrong password"), "{error}");
            let replayed = verify(response.as_bytes(), SERVER, "another", URI, known).unwrap_err();
            assert!(replayed.to_string().contains("nonce"), "{replayed}");
            assert!(verify(response.as_bytes(), SERVER, nonce, "other/x", known).is_err());
            assert!(verify(response.as_bytes(), SERVER, nonce, URI, |_| None).is_err());
        }
    }

    #[test]
    fn client_and_server_authenticate_each_other() {
        let issued = challenge(SERVER, "n0nce");
        for (user, password) in [("bob", "s"), ("a\"b\\c", "日本"), ("", "")] {
            let answer = Answer::new(issued.as_bytes(), user, password, URI, "cn").unwrap();
            let known = |_: &str| Some(password.to_owned());
            let verified = verify(answer.response.as_bytes(), SERVER, "n0nce", URI, known).unwrap();
            assert_eq!(verified.user, user);
            answer.check(verified.proof.as_bytes()).unwrap();
            assert!(answer.check(b"rspauth=00000000000000000000000000000000").is_err());
            assert!(answer.check(b"").is_err());
        }
    }

    #[test]
    fn rejects_malformed_messages() {
        let big = vec![b'a'; MAX_MESSAGE + 1];
        let messages: [&[u8]; 8] = [
            b"",
            b"realm",
            b"nonce=\"a",
            b"nonce=\"a\"x",
            b"nonce=a,nonce=b",
            b"nonce=\"\\",
            b"\xff=\xff",
            &big,
        ];
        for message in messages {
            assert!(Answer::new(message, "u", "p", URI, "c").is_err(), "{message:?}");
            assert!(verify(message, SERVER, "n", URI, |_| Some(String::new())).is_err());
        }
        let confidential = b"nonce=\"n\",algorithm=md5-sess,qop=\"auth-conf\"";
        assert!(Answer::new(confidential, "u", "p", URI, "c").is_err());
    }
}
