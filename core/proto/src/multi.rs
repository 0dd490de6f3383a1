//! Encoding of `multi` and `multiRead` messages.
//!
//! These messages carry several operations after a single request header. Each operation is
//! preceded by a short header of its own.

use bytes::BytesMut;
use serde::{Deserialize, Serialize};

use crate::inherited_acl::INHERIT_ACL;
use crate::jute::{self, DecodeError};
use crate::op::OpCode;
use crate::records::{
    CheckVersionRequest, Create2Response, CreateRequest, CreateResponse, CreateTtlRequest,
    DeleteRequest, ErrorResponse, GetChildrenRequest, GetChildrenResponse, GetDataRequest,
    GetDataResponse, SetDataRequest, StatResponse,
};

/// The header that precedes each operation or result. A header with `done` set terminates the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct MultiHeader {
    op: i32,
    done: bool,
    err: i32,
}

const END: MultiHeader = MultiHeader { op: -1, done: true, err: -1 };

/// An operation in a `multi` or `multiRead` request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The variants are named after the requests they contain.
pub enum MultiOp {
    Create(CreateRequest),
    Create2(CreateRequest),
    CreateContainer(CreateRequest),
    CreateTtl(CreateTtlRequest),
    Delete(DeleteRequest),
    SetData(SetDataRequest),
    Check(CheckVersionRequest),
    GetData(GetDataRequest),
    GetChildren(GetChildrenRequest),
}

impl MultiOp {
    /// Returns the operation code.
    pub fn op(&self) -> OpCode {
        match self {
            MultiOp::Create(_) => OpCode::Create,
            MultiOp::Create2(_) => OpCode::Create2,
            MultiOp::CreateContainer(_) => OpCode::CreateContainer,
            MultiOp::CreateTtl(_) => OpCode::CreateTtl,
            MultiOp::Delete(_) => OpCode::Delete,
            MultiOp::SetData(_) => OpCode::SetData,
            MultiOp::Check(_) => OpCode::Check,
            MultiOp::GetData(_) => OpCode::GetData,
            MultiOp::GetChildren(_) => OpCode::GetChildren,
        }
    }
}

/// The body of a `multi` or `multiRead` request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MultiRequest {
    /// The operations, in execution order.
    pub ops: Vec<MultiOp>,
}

/// An operation of a request, with Pinfold's addition to its header.
#[derive(Debug)]
pub struct MarkedOp {
    /// The operation as any server sees it.
    pub op: MultiOp,
    /// Whether the header has the mark [`INHERIT_ACL`].
    pub inherits_acl: bool,
}

/// Decodes the operations of a `multi` or `multiRead` request from `body`.
pub fn decode_marked_ops(mut body: &[u8]) -> Result<Vec<MarkedOp>, DecodeError> {
    let mut ops = Vec::new();
    loop {
        let header: MultiHeader = read_record(&mut body)?;
        if header.done {
            return Ok(ops);
        }
        let op = match OpCode::from_i32(header.op) {
            Some(OpCode::Create) => MultiOp::Create(read_record(&mut body)?),
            Some(OpCode::Create2) => MultiOp::Create2(read_record(&mut body)?),
            Some(OpCode::CreateContainer) => MultiOp::CreateContainer(read_record(&mut body)?),
            Some(OpCode::CreateTtl) => MultiOp::CreateTtl(read_record(&mut body)?),
            Some(OpCode::Delete) => MultiOp::Delete(read_record(&mut body)?),
            Some(OpCode::SetData) => MultiOp::SetData(read_record(&mut body)?),
            Some(OpCode::Check) => MultiOp::Check(read_record(&mut body)?),
            Some(OpCode::GetData) => MultiOp::GetData(read_record(&mut body)?),
            Some(OpCode::GetChildren) => MultiOp::GetChildren(read_record(&mut body)?),
            _ => return Err(unsupported_op(header.op)),
        };
        ops.push(MarkedOp { op, inherits_acl: header.err == INHERIT_ACL });
    }
}

/// Returns the error for an operation code that is not allowed in a multi.
fn unsupported_op(op: i32) -> DecodeError {
    DecodeError::Invalid(format!("operation {op} cannot be part of a multi"))
}

impl MultiRequest {
    /// Decodes the request from `body`.
    pub fn decode(body: &[u8]) -> Result<MultiRequest, DecodeError> {
        let ops = decode_marked_ops(body)?.into_iter().map(|marked| marked.op);
        Ok(MultiRequest { ops: ops.collect() })
    }

    /// Appends the encoded request to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        for op in &self.ops {
            jute::write(out, &MultiHeader { op: op.op().code(), done: false, err: -1 });
            match op {
                MultiOp::Create(request)
                | MultiOp::Create2(request)
                | MultiOp::CreateContainer(request) => jute::write(out, request),
                MultiOp::CreateTtl(request) => jute::write(out, request),
                MultiOp::Delete(request) => jute::write(out, request),
                MultiOp::SetData(request) => jute::write(out, request),
                MultiOp::Check(request) => jute::write(out, request),
                MultiOp::GetData(request) => jute::write(out, request),
                MultiOp::GetChildren(request) => jute::write(out, request),
            }
        }
        jute::write(out, &END);
    }
}

/// The result of an operation in a `multi` or `multiRead` request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The variants are named after the responses they contain.
pub enum MultiOpResult {
    Create(CreateResponse),
    Create2(Create2Response),
    CreateContainer(Create2Response),
    CreateTtl(Create2Response),
    Delete,
    SetData(StatResponse),
    Check,
    GetData(GetDataResponse),
    GetChildren(GetChildrenResponse),
    /// The error code of an operation. When a multi fails, the failed operation reports its own
    /// error code. The operations before it report 0, and the operations after it report -2.
    Error(i32),
}

/// The body of a `multi` or `multiRead` response.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MultiResponse {
    /// The result of each operation, in request order.
    pub results: Vec<MultiOpResult>,
}

impl MultiResponse {
    /// Decodes the response from `body`.
    pub fn decode(mut body: &[u8]) -> Result<MultiResponse, DecodeError> {
        let mut results = Vec::new();
        loop {
            let header: MultiHeader = read_record(&mut body)?;
            if header.done {
                return Ok(MultiResponse { results });
            }
            results.push(match OpCode::from_i32(header.op) {
                Some(OpCode::Create) => MultiOpResult::Create(read_record(&mut body)?),
                Some(OpCode::Create2) => MultiOpResult::Create2(read_record(&mut body)?),
                Some(OpCode::CreateContainer) => {
                    MultiOpResult::CreateContainer(read_record(&mut body)?)
                }
                Some(OpCode::CreateTtl) => MultiOpResult::CreateTtl(read_record(&mut body)?),
                Some(OpCode::Delete) => MultiOpResult::Delete,
                Some(OpCode::SetData) => MultiOpResult::SetData(read_record(&mut body)?),
                Some(OpCode::Check) => MultiOpResult::Check,
                Some(OpCode::GetData) => MultiOpResult::GetData(read_record(&mut body)?),
                Some(OpCode::GetChildren) => MultiOpResult::GetChildren(read_record(&mut body)?),
                Some(OpCode::Error) => {
                    let ErrorResponse { err } = read_record(&mut body)?;
                    MultiOpResult::Error(err)
                }
                _ => return Err(unsupported_op(header.op)),
            });
        }
    }

    /// Appends the encoded response to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        for result in &self.results {
            let (op, err) = match result {
                MultiOpResult::Create(_) => (OpCode::Create, 0),
                MultiOpResult::Create2(_) => (OpCode::Create2, 0),
                MultiOpResult::CreateContainer(_) => (OpCode::CreateContainer, 0),
                MultiOpResult::CreateTtl(_) => (OpCode::CreateTtl, 0),
                MultiOpResult::Delete => (OpCode::Delete, 0),
                MultiOpResult::SetData(_) => (OpCode::SetData, 0),
                MultiOpResult::Check => (OpCode::Check, 0),
                MultiOpResult::GetData(_) => (OpCode::GetData, 0),
                MultiOpResult::GetChildren(_) => (OpCode::GetChildren, 0),
                MultiOpResult::Error(err) => (OpCode::Error, *err),
            };
            jute::write(out, &MultiHeader { op: op.code(), done: false, err });
            match result {
                MultiOpResult::Create(reply) => jute::write(out, reply),
                MultiOpResult::Create2(reply)
                | MultiOpResult::CreateContainer(reply)
                | MultiOpResult::CreateTtl(reply) => jute::write(out, reply),
                MultiOpResult::SetData(reply) => jute::write(out, reply),
                MultiOpResult::GetData(reply) => jute::write(out, reply),
                MultiOpResult::GetChildren(reply) => jute::write(out, reply),
                MultiOpResult::Error(err) => jute::write(out, &ErrorResponse { err: *err }),
                MultiOpResult::Delete | MultiOpResult::Check => {}
            }
        }
        jute::write(out, &END);
    }
}

fn read_record<T: serde::de::DeserializeOwned>(body: &mut &[u8]) -> Result<T, DecodeError> {
    let (record, rest) = jute::from_bytes_prefix(body)?;
    *body = rest;
    Ok(record)
}
