use bytes::Bytes;
use pinfold_client::{Acl, Verify};
use serde_json::json;

use super::*;
use crate::api::{Default as DefaultValue, Kind};

fn options(given: &[(&str, Argument)]) -> Options {
    let mut options = Options::default();
    for (name, value) in given {
        options.set(name, value.clone()).unwrap();
    }
    options
}

fn lookup<'a>(variables: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
    |name| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
}

fn describe(given: &[(&str, Argument)], variables: &[(&str, &str)]) -> Json {
    serde_json::from_str(&options(given).describe(lookup(variables)).unwrap()).unwrap()
}

/// Returns the client's configuration as text, including the fields that `Debug` omits.
fn effect(given: &[(&str, Argument)]) -> Result<String, Error> {
    let options = options(given);
    let silence = options.host_silence();
    let builder = options.into_builder()?;
    let limits = (builder.in_flight_limit, builder.max_request, builder.unread_event_limit);
    Ok(format!("{builder:?} {limits:?} {:?} {silence:?}", builder.default_acl))
}

#[test]
fn defaults_match_the_api_table() {
    for arg in OPTIONS {
        let default = match arg.default {
            Some(DefaultValue::Number(number)) => number.into(),
            Some(DefaultValue::Bool(flag)) => flag.into(),
            _ => continue,
        };
        assert_eq!(effect(&[(arg.name, default)]), effect(&[]), "{}", arg.name);
    }
}

#[test]
fn every_option_of_the_api_table_has_an_effect() {
    for arg in OPTIONS {
        let value = match arg.kind {
            Kind::Text => "x".into(),
            Kind::Bool => (!matches!(arg.default, Some(DefaultValue::Bool(true)))).into(),
            Kind::AuthList => Argument::Credentials(vec![("digest".to_owned(), Bytes::new())]),
            Kind::AclList => vec![Acl::new(1, "auth", "")].into(),
            _ => Argument::Number(2),
        };
        assert_ne!(effect(&[(arg.name, value)]), effect(&[]), "{}", arg.name);
    }
}

#[test]
fn any_tls_option_enables_tls() {
    let verify =
        |given| options(&[given]).into_builder().unwrap().tls.as_ref().map(|tls| tls.verify);
    assert_eq!(verify(("tls_verify", Argument::Absent)), None);
    assert_eq!(verify(("tls_server_name", "x".into())), Some(Verify::Full));
    for (name, mode) in [("full", Verify::Full), ("ca", Verify::Ca), ("none", Verify::None)] {
        let value = Argument::variant("tls_verify", name).unwrap();
        assert_eq!(verify(("tls_verify", value)), Some(mode));
    }
}

#[test]
fn sasl_requires_both_user_and_password() {
    let user = ("sasl_user", "ann".into());
    let password = ("sasl_password", "secret".into());
    let both = [user, password];
    assert_eq!(effect(&both[..1]).unwrap_err().message, "sasl_user requires sasl_password");
    assert_eq!(effect(&both[1..]).unwrap_err().message, "sasl_password requires sasl_user");
    let builder = options(&both).into_builder().unwrap();
    assert!(builder.sasl.is_some() && builder.tls.is_none());
    assert!(!format!("{builder:?}").contains("secret"));
}

#[test]
fn credentials_may_be_any_bytes() {
    let auth = vec![("a".to_owned(), Bytes::from_static(b"\xff\0")), ("b".to_owned(), "é".into())];
    let given = options(&[("auth", Argument::Credentials(auth.clone()))]);
    assert_eq!(given.into_builder().unwrap().auth, auth);
}

#[test]
fn hosts_come_from_the_supervisor_the_app_or_the_environment_in_that_order() {
    let variables = [("PINFOLD_HOSTS", "env:1"), ("PINFOLD_WORK_HOSTS", "work:1")];
    let own = [("hosts", "app:1".into())];
    let hosts = |given, variables| {
        let completed = options(given).with_environment(lookup(variables)).unwrap();
        completed.0["hosts"].as_str().unwrap().to_owned()
    };
    assert_eq!(hosts(&own, &variables), "work:1");
    assert_eq!(hosts(&own, &variables[..1]), "app:1");
    assert_eq!(hosts(&[], &variables[..1]), "env:1");
    assert_eq!(hosts(&[], &[("PINFOLD_HOSTS", "")]), "127.0.0.1:2181");
    assert_eq!(describe(&own, &variables)["hosts"], "app:1");
    assert_eq!(describe(&[], &[]), json!({"hosts": null, "client": {}}));
}

#[test]
fn supervisor_does_not_override_the_hosts_of_a_client() {
    let variables = [("PINFOLD_HOSTS", "env:1"), ("PINFOLD_WORK_HOSTS", "work:1")];
    let hosts = |given| options(given).with_client_environment(lookup(&variables)).unwrap().0;
    let own = [("hosts", "own:1".into())];
    assert_eq!(hosts(&own)["hosts"], "own:1");
    assert_eq!(hosts(&[])["hosts"], "work:1");
}

#[test]
fn variables_fill_in_only_the_missing_options() {
    let variables = [
        ("PINFOLD_TLS_CA", "ca.pem"),
        ("PINFOLD_TLS_PASSWORD", "store"),
        ("PINFOLD_SASL_PASSWORD", ""),
        ("PINFOLD_AUTH", "digest:a:b\n\nip:"),
        ("PINFOLD_DEFAULT_ACL", "x509:CN=a,O=\"B, C\":rw,"),
    ];
    let acl = json!([{"perms": 3, "scheme": "x509", "id": "CN=a,O=\"B, C\""}]);
    let expected = json!({
        "tls_ca_file": "ca.pem",
        "tls_store_password": "store",
        "auth": [["digest", "a:b"], ["ip", ""]],
        "default_acl": acl,
    });
    assert_eq!(describe(&[], &variables)["client"], expected);
    let given = [
        ("tls_ca_file", Argument::Absent),
        ("default_acl", Argument::Absent),
        ("sasl_user", "ann".into()),
        ("auth", Argument::Credentials(Vec::new())),
    ];
    let expected = json!({
        "tls_ca_file": "ca.pem",
        "tls_store_password": "store",
        "sasl_user": "ann",
        "sasl_password": "",
        "auth": [],
        "default_acl": acl,
    });
    assert_eq!(describe(&given, &variables)["client"], expected);
}

#[test]
fn errors_name_the_variable_and_quote_no_password() {
    for variable in [
        ("PINFOLD_AUTH", "secret"),
        ("PINFOLD_AUTH", "@/nonexistent"),
        ("PINFOLD_AUTH", "@/dev/null"),
        ("PINFOLD_HOSTS", "@/dev/zero"),
        ("PINFOLD_DEFAULT_ACL", "x509:CN=a,x509:CN=b:r"),
    ] {
        let message = Options::default().describe(lookup(&[variable])).unwrap_err().message;
        assert!(message.starts_with(variable.0) && !message.contains("secret"), "{message}");
    }
}
