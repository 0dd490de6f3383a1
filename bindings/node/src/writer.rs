//! The binary encoding that carries inbox items to JavaScript.
//!
//! Items are written one after another into a JavaScript buffer, and `node/src/reader.ts` decodes
//! them. We use a buffer because calls into the JavaScript engine are slow. Making one call per
//! field would take longer than the rest of the operation.

use pinfold_glue::Stat;

/// Writes each value as a tag byte followed by its little-endian content. The tags match `Tag` in
/// the TypeScript layer.
///
/// When the buffer is full, the writer keeps counting bytes so that it can report the required
/// size.
pub(crate) struct Writer<'a> {
    buffer: &'a mut [u8],
    length: usize,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(buffer: &'a mut [u8]) -> Writer<'a> {
        Writer { buffer, length: 0 }
    }

    /// Returns the total size in bytes of the values written so far. The total includes values that
    /// did not fit into the buffer.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// Returns `true` if all values so far fit into the buffer.
    pub(crate) fn fits(&self) -> bool {
        self.length <= self.buffer.len()
    }

    fn put(&mut self, bytes: &[u8]) -> &mut Self {
        let end = self.length + bytes.len();
        if let Some(target) = self.buffer.get_mut(self.length..end) {
            target.copy_from_slice(bytes);
        }
        self.length = end;
        self
    }

    fn tagged<const N: usize>(&mut self, tag: u8, content: [u8; N]) -> &mut Self {
        self.put(&[tag]).put(&content)
    }

    /// Writes a length-prefixed value. The length fits in a `u32`, because a protocol frame cannot
    /// carry anything longer.
    fn sized(&mut self, tag: u8, bytes: &[u8]) -> &mut Self {
        self.tagged(tag, (bytes.len() as u32).to_le_bytes()).put(bytes)
    }

    pub(crate) fn null(&mut self) -> &mut Self {
        self.put(&[0])
    }

    pub(crate) fn boolean(&mut self, value: bool) -> &mut Self {
        self.put(&[1 + u8::from(value)])
    }

    pub(crate) fn int(&mut self, value: i32) -> &mut Self {
        self.tagged(3, value.to_le_bytes())
    }

    /// Writes an integer as a JavaScript `number`, which is exact up to 2^53.
    pub(crate) fn number(&mut self, value: u64) -> &mut Self {
        self.tagged(4, (value as f64).to_le_bytes())
    }

    /// Writes an integer as a JavaScript `bigint`.
    pub(crate) fn long(&mut self, value: i64) -> &mut Self {
        self.tagged(5, value.to_le_bytes())
    }

    pub(crate) fn text(&mut self, value: &str) -> &mut Self {
        self.sized(6, value.as_bytes())
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.sized(7, value)
    }

    /// Starts an array. The next `count` values become its elements.
    pub(crate) fn list(&mut self, count: usize) -> &mut Self {
        self.tagged(8, (count as u32).to_le_bytes())
    }

    /// Writes `items` as an array, calling `write` for each element.
    pub(crate) fn each<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) -> &mut Self {
        self.list(items.len());
        for item in items {
            write(self, item);
        }
        self
    }

    pub(crate) fn texts(&mut self, texts: &[String]) -> &mut Self {
        self.each(texts, |writer, text| {
            writer.text(text);
        })
    }

    /// Writes the fields of a `Stat` in the order given by the API table.
    pub(crate) fn stat(&mut self, stat: &Stat) -> &mut Self {
        self.put(&[9]);
        for field in [stat.czxid, stat.mzxid, stat.ctime, stat.mtime] {
            self.put(&field.to_le_bytes());
        }
        for field in [stat.version, stat.cversion, stat.aversion] {
            self.put(&field.to_le_bytes());
        }
        self.put(&stat.ephemeral_owner.to_le_bytes());
        self.put(&stat.data_length.to_le_bytes()).put(&stat.num_children.to_le_bytes());
        self.put(&stat.pzxid.to_le_bytes())
    }

    /// Writes `value` by calling `write`, or writes null if it is `None`.
    pub(crate) fn optional<T: ?Sized>(
        &mut self,
        value: Option<&T>,
        write: impl for<'w> FnOnce(&'w mut Self, &T) -> &'w mut Self,
    ) -> &mut Self {
        match value {
            Some(value) => write(self, value),
            None => self.null(),
        }
    }
}
