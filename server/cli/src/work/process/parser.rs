//! Turns the bytes that a child has written into messages.

use bytes::{Buf, BytesMut};

use crate::work::protocol::ChildMessage;

/// The maximum size of a message. It leaves room to report a result that is far too large as such.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

#[derive(Default)]
pub(super) struct MessageParser {
    /// The number of bytes at the start of the input that contain no newline.
    scanned: usize,
    has_parsed: bool,
}

impl MessageParser {
    /// Moves the complete messages from `input` to `messages`, up to the first invalid one. The
    /// error completes the sentence "the process ...".
    pub(super) fn parse(
        &mut self,
        input: &mut BytesMut,
        messages: &mut Vec<ChildMessage>,
    ) -> Result<(), String> {
        while let Some(newline) = memchr::memchr(b'\n', &input[self.scanned..]) {
            let length = std::mem::take(&mut self.scanned) + newline + 1;
            let is_first = !std::mem::replace(&mut self.has_parsed, true);
            let parsed = ChildMessage::parse(&input[..length], is_first);
            input.advance(length);
            messages.push(parsed?);
        }

        self.scanned = input.len();
        if input.len() > MAX_MESSAGE_BYTES {
            Err(format!("sent a result of more than {} MiB", MAX_MESSAGE_BYTES >> 20))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use pinfold_recipes::internal::HandlerOutcome;
    use pinfold_recipes::{Failure, JobId};

    use super::*;

    const BATCH: &str = concat!(
        "{\"type\":\"started\",\"run\":1}\n",
        "{\"run\":1,\"type\":\"done\",\"result\":\"\\\"\u{e9}\\\"\"}\n",
        "{\"type\":\"started\",\"run\":2}\n",
    );

    fn is_whole_batch(messages: &[ChildMessage]) -> bool {
        matches!(
            messages,
            [
                ChildMessage::Started { run: 1 },
                ChildMessage::Done { run: 1, result, .. },
                ChildMessage::Started { run: 2 },
            ] if result == "\"\u{e9}\""
        )
    }

    #[test]
    fn batch_can_arrive_in_pieces_of_any_size() {
        for size in 1..=BATCH.len() {
            let mut parser = MessageParser::default();
            let mut input = BytesMut::new();
            let mut messages = Vec::new();
            for piece in BATCH.as_bytes().chunks(size) {
                input.extend_from_slice(piece);
                parser.parse(&mut input, &mut messages).unwrap();
            }
            assert!(is_whole_batch(&messages) && input.is_empty(), "pieces of {size} bytes");
        }
    }

    #[test]
    fn answer_without_a_result_has_the_type_of_its_ending() {
        let failed = HandlerOutcome::Failed {
            failure: Failure::fatal("no"),
            trace: String::new(),
            error_type: None,
            delay: None,
        };
        let forwarded = HandlerOutcome::Forwarded(JobId::parse("t-2").unwrap());
        let declined = HandlerOutcome::Declined { reason: "no".to_owned(), fallback: None };
        for (fields, outcome) in [
            (r#""type":"give_back""#, HandlerOutcome::Stopped),
            (r#""type":"give_back","may_restart":true"#, HandlerOutcome::GivenBack),
            (r#""type":"forward","task":"t-2""#, forwarded),
            (r#""type":"failed","reason":"no","retryable":false,"delay_ms":null"#, failed),
            (r#""type":"failed","reason":"no","retryable":false,"declined":true"#, declined),
        ] {
            let line = format!(r#"{{"run":7,"elapsed_us":5,{fields}}}"#);
            let message = ChildMessage::parse(line.as_bytes(), false).unwrap();
            let is_given_back =
                matches!(outcome, HandlerOutcome::GivenBack | HandlerOutcome::Stopped);
            assert_eq!(message.elapsed().is_none(), is_given_back);
            let ChildMessage::Ended(ended) = message else { panic!("{line} is another message") };
            assert_eq!((ended.run, HandlerOutcome::from(ended.ending)), (7, outcome));
        }
    }

    #[test]
    fn results_before_an_invalid_message_are_kept() {
        let mut input = BytesMut::from(format!("{BATCH}nonsense\n{BATCH}").as_str());
        let mut messages = Vec::new();
        let error = MessageParser::default().parse(&mut input, &mut messages).unwrap_err();
        assert!(error.starts_with("sent an invalid message"), "{error}");
        assert!(is_whole_batch(&messages));
    }
}
