//! Tests that the load generator measures every workload and fails on any incorrect reply.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use pinfold_bench::{Measurement, Plan, Workload};
use pinfold_proto::records::{ConnectResponse, ReplyHeader, RequestHeader};
use pinfold_proto::{ErrorCode, FrameDecoder, OpCode, frame, jute};
use pinfold_server::embedded::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn plan(address: SocketAddr, workload: Workload) -> Plan {
    Plan {
        servers: vec![address],
        pids: vec![std::process::id()],
        workload,
        sessions: 4,
        window: 4,
        bytes: 100,
        warmup: Duration::from_millis(20),
        duration: Duration::from_millis(100),
        nodes: 2500,
        rate: 2000,
        bursts: false,
    }
}

fn run(plan: &Plan) -> Result<Measurement> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(pinfold_bench::run(plan))
}

#[test]
fn every_workload_produces_measurements() {
    let server = Server::start().unwrap();
    let address = server.address().parse().unwrap();
    for &workload in Workload::value_variants() {
        let measured = run(&plan(address, workload)).unwrap();
        assert!(measured.operations > 0, "{workload:?}");
        assert!(
            measured.per_second > 0.0 && measured.server_us > 0.0,
            "{workload:?}: {measured:?}"
        );
        let Measurement { latency, .. } = &measured;
        assert!(latency.p50 > 0.0 && latency.max >= latency.p99, "{workload:?}");
    }
    server.stop().unwrap();
}

#[test]
fn latency_is_measured_during_bursts() {
    let server = Server::start().unwrap();
    let steady = plan(server.address().parse().unwrap(), Workload::Steady);
    let duration = Duration::from_secs(1);
    let measured = run(&Plan { bursts: true, nodes: 50, duration, ..steady }).unwrap();
    assert!(measured.latency.p50 > 0.0, "{measured:?}");
    server.stop().unwrap();
}

/// The fault that the mock server injects.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// Replies with an error code.
    Error,
    /// Deliberately sends the wrong xid. The reply carries the xid of the following request.
    WrongXid,
    /// Closes the connection.
    Disconnect,
}

/// Replies to every request with success, but injects the fault at the 100th getData.
async fn serve(mut socket: TcpStream, fault: Fault) -> std::io::Result<()> {
    let (mut input, mut output) = (bytes::BytesMut::new(), bytes::BytesMut::new());
    let decoder = FrameDecoder { max: 1 << 20 };
    let (mut has_session, mut gets) = (false, 0);
    loop {
        while let Some(frame) = decoder.decode(&mut input).unwrap() {
            if !has_session {
                has_session = true;
                let response = ConnectResponse {
                    protocol_version: 0,
                    timeout_ms: 4000,
                    session_id: 1,
                    password: Some(bytes::Bytes::from_static(&[0; 16])),
                    read_only: Some(false),
                };
                frame::write(&mut output, |out| response.encode(out));
                continue;
            }
            let (header, _) = jute::from_bytes_prefix::<RequestHeader>(&frame).unwrap();
            let mut reply = ReplyHeader { xid: header.xid, zxid: 1, err: 0 };
            gets += u64::from(header.op == OpCode::GetData.code());
            if gets == 100 {
                match fault {
                    Fault::Error => reply.err = ErrorCode::NoNode.code(),
                    Fault::WrongXid => reply.xid += 1,
                    Fault::Disconnect => return Ok(()),
                }
            }
            frame::write(&mut output, |out| {
                jute::write(out, &reply);
                if header.op == OpCode::Create.code() {
                    jute::write(out, "/load/c0");
                }
            });
        }
        socket.write_all(&output).await?;
        output.clear();
        if socket.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}

fn run_against(fault: Fault) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(socket, fault));
            }
        });
        let plan = Plan { duration: Duration::from_secs(60), ..plan(address, Workload::Get) };
        pinfold_bench::run(&plan).await.unwrap_err().to_string()
    })
}

#[test]
fn run_fails_on_a_failed_misordered_or_missing_reply() {
    let error = run_against(Fault::Error);
    assert!(error.contains("failed with NoNode"), "{error}");
    let error = run_against(Fault::WrongXid);
    assert!(error.contains("expected a reply to request"), "{error}");
    let error = run_against(Fault::Disconnect);
    assert!(error.contains("the connection"), "{error}");
}
