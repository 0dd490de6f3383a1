//! Integration tests of the server. They share one binary so that the server is only linked once.

mod admin;
mod admin_limits;
mod console;
mod console_teams;
mod data_limit;
mod disk;
mod ensemble;
mod first_start;
mod four_letter;
mod handover;
mod holders;
mod inherited_acls;
mod limits;
mod membership;
mod peer_tls;
mod pipelining;
mod quotas;
mod requests;
mod sasl;
mod sessions;
mod tls;
mod watches;
