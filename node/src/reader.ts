// How items come out of the native module: written one after another into one buffer, and read from
// it here, because a call between native code and JavaScript for each field would cost more than
// all the rest of an operation.

import type { NativeClient, NativeItem, NativeValue } from "./native";
import { Stat } from "./stat";

/** What a value begins with. Numbers are little-endian, lengths and counts have 32 bits. */
const enum Tag {
  Null = 0,
  False = 1,
  True = 2,
  Int = 3,
  Float = 4,
  Long = 5,
  /** length, UTF-8 */
  Text = 6,
  /** length, bytes */
  Bytes = 7,
  /** count, values */
  List = 8,
  /** The fields of the record `stat`. */
  Stat = 9,
}

/** Stands for every empty value, because an empty buffer is slow to allocate. */
const NO_BYTES = Buffer.allocUnsafe(1).subarray(0, 0);

/** Reads values from a buffer, one after another. */
class Reader {
  readonly #room: Buffer;
  readonly #view: DataView;
  #at = 0;
  /** The number that was read last, and its halves. */
  #last = 0n;
  #low = 0;
  #high = 0;

  constructor(room: Buffer) {
    this.#room = room;
    this.#view = new DataView(room.buffer, room.byteOffset, room.byteLength);
  }

  /** The items in the first `length` bytes. */
  items(length: number): NativeItem[] {
    const items: NativeItem[] = [];
    this.#at = 0;
    while (this.#at < length) items.push(this.#value() as NativeItem);
    return items;
  }

  #value(): unknown {
    switch (this.#room[this.#at++] as Tag) {
      case Tag.Null:
        return null;
      case Tag.False:
        return false;
      case Tag.True:
        return true;
      case Tag.Int:
        return this.#int();
      case Tag.Float:
        this.#at += 8;
        return this.#view.getFloat64(this.#at - 8, true);
      case Tag.Long:
        return this.#long();
      case Tag.Text: {
        const length = this.#int();
        if (length === 0) return "";
        this.#at += length;
        return this.#room.toString("utf8", this.#at - length, this.#at);
      }
      case Tag.Bytes:
        return this.#bytes();
      case Tag.List: {
        // Of the right size from the beginning: one that grows takes five times the memory.
        const list = new Array<unknown>(this.#int());
        for (let index = 0; index < list.length; index++) list[index] = this.#value();
        return list;
      }
      case Tag.Stat:
        return this.#stat();
    }
  }

  #int(): number {
    this.#at += 4;
    return this.#view.getInt32(this.#at - 4, true);
  }

  /**
   * A bigint is an object of its own, and many in a row are equal: transactions and times of a
   * znode that was never changed. Those are one object.
   */
  #long(): bigint {
    const at = this.#at;
    this.#at += 8;
    const low = this.#view.getInt32(at, true);
    const high = this.#view.getInt32(at + 4, true);
    if (low === 0 && high === 0) return 0n;
    if (low !== this.#low || high !== this.#high) {
      this.#low = low;
      this.#high = high;
      this.#last = this.#view.getBigInt64(at, true);
    }
    return this.#last;
  }

  /** A copy: the room is written again. */
  #bytes(): Buffer {
    const length = this.#int();
    if (length === 0) return NO_BYTES;
    const bytes = Buffer.allocUnsafe(length);
    this.#room.copy(bytes, 0, this.#at, this.#at + length);
    this.#at += length;
    return bytes;
  }

  #stat(): Stat {
    // Arguments are evaluated in their order, which is that of the fields.
    return new Stat(
      this.#long(),
      this.#long(),
      this.#long(),
      this.#long(),
      this.#int(),
      this.#int(),
      this.#int(),
      this.#long(),
      this.#int(),
      this.#int(),
      this.#long(),
    );
  }
}

/** Where the items of every client of this thread are written, each time anew. */
const ROOM = Buffer.allocUnsafeSlow(64 * 1024);
const READER = new Reader(ROOM);

/** @internal Some items of the inbox, in the session's order; none when it is empty. */
export function drain(native: NativeClient): NativeItem[] {
  const length = native.drain(ROOM);
  if (length >= 0) return READER.items(length);
  const room = Buffer.allocUnsafeSlow(-length);
  return new Reader(room).items(native.drain(room));
}

/** @internal Returns the one value that `buffer` holds. */
export function readValue(buffer: Buffer): NativeValue {
  return new Reader(buffer).items(buffer.length)[0] as NativeValue;
}
