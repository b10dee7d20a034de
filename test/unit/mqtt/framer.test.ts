/** Tests splitting a byte stream into MQTT packets. Chunk boundaries must not matter, and a rejected packet must not be buffered. */
import * as fc from "fast-check";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Framer } from "../../../src/protocols/mqtt/packets/framer.ts";
import { PacketRefused } from "../../../src/protocols/mqtt/packets/refusal.ts";
import { packet } from "../../integration/mqtt/support/raw-client.ts";

interface Log {
  readonly headers: [number, number][];
  readonly frames: string[];
}

function framerInto(log: Log, ceiling = Number.POSITIVE_INFINITY): Framer {
  return new Framer({
    header(first, length) {
      log.headers.push([first, length]);
      if (length > ceiling) throw new PacketRefused("packet_too_large", "too large");
      return length;
    },
    frame(first, bytes, start, end) {
      log.frames.push(`${first.toString(16)} ${bytes.toString("hex", start, end)}`);
    },
  });
}

function split(bytes: Buffer, cuts: readonly number[]): Buffer[] {
  const at = [...new Set(cuts.map((cut) => cut % (bytes.length + 1)))].sort((a, b) => a - b);
  return [...at, bytes.length].map((end, index) => bytes.subarray(index === 0 ? 0 : at[index - 1], end));
}

describe("complete packets", () => {
  const rows: readonly (readonly [string, Buffer, string[]])[] = [
    ["one packet", packet(0x30, Buffer.from("abc")), ["30 616263"]],
    ["an empty packet", packet(0xc0), ["c0 "]],
    ["two packets", Buffer.concat([packet(0xc0), packet(0x40, Buffer.from([0, 1]))]), ["c0 ", "40 0001"]],
    ["a non-minimal Remaining Length", Buffer.from([0x40, 0x82, 0x00, 0, 1]), ["40 0001"]],
  ];
  it.each(rows)("are split out of a chunk with %s", (_what, bytes, frames) => {
    const log: Log = { headers: [], frames: [] };
    framerInto(log).push(bytes);
    expect(log.frames).toEqual(frames);
  });

  it("are passed on as ranges of the chunk, without copying", () => {
    const chunk = Buffer.concat([packet(0xc0), packet(0x30, Buffer.from("abc"))]);
    const seen: Buffer[] = [];
    const framer = new Framer({
      header: (_first, length) => length,
      frame: (_first, bytes) => seen.push(bytes),
    });
    framer.push(chunk);
    expect(seen.every((bytes) => bytes === chunk)).toBe(true);
  });
});

it("the same packets are found however the byte stream is split into chunks", async () => {
  const packets = fc.array(fc.tuple(fc.integer({ min: 0x10, max: 255 }), fc.uint8Array({ maxLength: 300 })), {
    minLength: 1,
    maxLength: 12,
  });
  await fc.assert(
    fc.property(packets, fc.array(fc.nat(4_000), { maxLength: 40 }), (contents, cuts) => {
      const bytes = Buffer.concat(contents.map(([first, body]) => packet(first, Buffer.from(body))));
      const log: Log = { headers: [], frames: [] };
      const framer = framerInto(log);
      for (const chunk of split(bytes, cuts)) framer.push(chunk);
      expect(log.frames).toEqual(
        contents.map(([first, body]) => `${first.toString(16)} ${Buffer.from(body).toString("hex")}`),
      );
      expect(log.headers).toEqual(contents.map(([first, body]) => [first, body.length]));
    }),
  );
});

it("a 1 MiB packet is reassembled from single bytes", () => {
  const log: Log = { headers: [], frames: [] };
  const framer = framerInto(log);
  const bytes = packet(0x30, Buffer.alloc(1024 * 1024, 0x61));
  for (let at = 0; at < bytes.length; at += 1) framer.push(bytes.subarray(at, at + 1));
  expect(log.headers).toEqual([[0x30, 1024 * 1024]]);
  expect(log.frames.map((frame) => frame.length)).toEqual([3 + 2 * 1024 * 1024]);
});

describe("when only a packet's prefix is wanted", () => {
  it("the prefix is passed on with the skipped byte count, and later packets are intact", async () => {
    const packets = fc.array(fc.tuple(fc.uint8Array({ maxLength: 600 }), fc.option(fc.nat(300))), {
      minLength: 1,
      maxLength: 12,
    });
    await fc.assert(
      fc.property(packets, fc.array(fc.nat(6_000), { maxLength: 40 }), (contents, cuts) => {
        const frames: [string, number][] = [];
        let headers = 0;
        const framer: Framer = new Framer({
          header: () => {
            const wanted = contents[headers]?.[1] ?? null;
            headers += 1;
            return wanted ?? Number.POSITIVE_INFINITY;
          },
          frame: (_first, bytes, start, end, skipped) => {
            frames.push([bytes.toString("hex", start, end), skipped]);
          },
        });
        const all = Buffer.concat(contents.map(([body]) => packet(0x30, Buffer.from(body))));
        for (const chunk of split(all, cuts)) framer.push(chunk);
        expect(frames).toEqual(
          contents.map(([body, wanted]) => {
            const kept = Buffer.from(body).subarray(0, wanted ?? body.length);
            return [kept.toString("hex"), body.length - kept.length];
          }),
        );
      }),
    );
  });

  it("little more than the prefix is buffered, even for a packet of the maximum size", () => {
    let held = 0;
    const framer: Framer = new Framer({
      header: () => 1_000,
      frame: (_first, bytes) => {
        held = bytes.length;
      },
    });
    framer.push(Buffer.from([0x30, 0xff, 0xff, 0xff, 0x7f]));
    const chunk = Buffer.alloc(65_535);
    for (let left = 0xfff_ffff; left > 0; left -= chunk.length) framer.push(chunk.subarray(0, left));
    expect(held).toBeGreaterThanOrEqual(1_000);
    expect(held).toBeLessThan(3_000);
  });
});

describe("a packet is refused before its body is buffered", () => {
  it.each([
    ["in one chunk", [Buffer.from([0x10, 0xff, 0xff, 0xff, 0x7f])]],
    ["byte by byte", [0x10, 0xff, 0xff, 0xff, 0x7f].map((byte) => Buffer.from([byte]))],
  ])("if it exceeds the size limit, %s", (_how, chunks) => {
    const framer = framerInto({ headers: [], frames: [] }, 1_000);
    expect(() => {
      for (const chunk of chunks) framer.push(chunk);
    }).toThrow(expect.objectContaining({ code: "packet_too_large" }));
  });

  it.each([
    ["in one chunk", [Buffer.from([0x30, 0x80, 0x80, 0x80, 0x80])]],
    ["byte by byte", [0x30, 0x80, 0x80, 0x80, 0x80].map((byte) => Buffer.from([byte]))],
  ])("if its Remaining Length has more than four bytes (2.2.3), %s", (_how, chunks) => {
    const framer = framerInto({ headers: [], frames: [] });
    expect(() => {
      for (const chunk of chunks) framer.push(chunk);
    }).toThrow(expect.objectContaining({ code: "malformed_packet" }));
  });
});

it("a stopped framer passes on no more packets, even from the current chunk", () => {
  const frames: number[] = [];
  const framer: Framer = new Framer({
    header: (_first, length) => length,
    frame(first) {
      frames.push(first);
      framer.stop();
    },
  });
  framer.push(Buffer.concat([packet(0xe0), packet(0xc0)]));
  expect(frames).toEqual([0xe0]);
});

describe("a framer paused between packets", () => {
  it("yields the same packets, wherever it is paused and however the bytes are chunked", async () => {
    const packets = fc.array(fc.uint8Array({ maxLength: 300 }), { minLength: 1, maxLength: 12 });
    await fc.assert(
      fc.property(
        packets,
        fc.array(fc.nat(4_000), { maxLength: 40 }),
        fc.array(fc.boolean(), { minLength: 12, maxLength: 12 }),
        (bodies, cuts, holds) => {
          const frames: string[] = [];
          let isHeld = false;
          const framer: Framer = new Framer({
            header: (_first, length) => length,
            frame(_first, bytes, start, end) {
              expect(isHeld).toBe(false);
              if (holds[frames.length] === true) {
                isHeld = true;
                framer.hold();
              }
              frames.push(bytes.toString("hex", start, end));
            },
          });
          const all = Buffer.concat(bodies.map((body) => packet(0x30, Buffer.from(body))));
          for (const chunk of split(all, cuts)) {
            framer.push(chunk);
            // On every second packet, stay paused until the next chunk has arrived.
            if (frames.length % 2 === 0) continue;
            while (isHeld) {
              isHeld = false;
              framer.release();
              framer.resume();
            }
          }
          while (isHeld) {
            isHeld = false;
            framer.release();
            framer.resume();
          }
          expect(frames).toEqual(bodies.map((body) => Buffer.from(body).toString("hex")));
        },
      ),
    );
  });

  it("continues immediately if it is released before the handler returns", () => {
    const frames: number[] = [];
    const framer: Framer = new Framer({
      header: (_first, length) => length,
      frame(first) {
        frames.push(first);
        framer.hold();
        framer.release();
      },
    });
    framer.push(Buffer.concat([packet(0xe0), packet(0xc0)]));
    expect(frames).toEqual([0xe0, 0xc0]);
  });

  it("passes on no more packets once it is stopped", () => {
    const frames: number[] = [];
    const framer: Framer = new Framer({
      header: (_first, length) => length,
      frame(first) {
        frames.push(first);
        framer.hold();
      },
    });
    framer.push(Buffer.concat([packet(0xe0), packet(0xc0)]));
    framer.stop();
    framer.release();
    framer.resume();
    expect(frames).toEqual([0xe0]);
  });
});

it("a packet with reserved memory gets its whole buffer only once a sixteenth of it has arrived", () => {
  const bytes = packet(0x30, Buffer.alloc(4 * 1024 ** 2, 7));
  const lengths: number[] = [];
  const framer = new Framer({
    reservedBytes: bytes.length,
    header: (_first, length) => length,
    frame: (_first, _bytes, start, end) => lengths.push(end - start),
  });
  const allocate = vi.spyOn(Buffer, "allocUnsafe");
  onTestFinished(() => allocate.mockRestore());
  const sizes = (): number[] => allocate.mock.calls.map(([size]) => size);
  framer.push(bytes.subarray(0, 10));
  expect(Math.max(...sizes())).toBeLessThan(64 * 1024);
  for (let at = 10; at < bytes.length; at += 64 * 1024) framer.push(bytes.subarray(at, at + 64 * 1024));
  expect(lengths).toEqual([4 * 1024 ** 2]);
  expect(sizes().reduce((sum, size) => sum + size)).toBeLessThan(1.25 * bytes.length);
});
