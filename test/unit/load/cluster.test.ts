/** What the cluster benchmark rests on: frames that peers understand, answers cut out of bytes anyhow split. */
import { describe, expect, it } from "vitest";
import { numberedPayload, WARM_UP_BASE } from "../../../load/lib/sequence.js";
import { DeliveryTags } from "../../../load/wires/amqp.js";
import { AmqpReader, methodFrame, octets, publishHead } from "../../../load/wires/amqp-frames.js";
import { putHead } from "../../../load/wires/etcd.js";
import { FrameReader, frame, windowUpdate } from "../../../load/wires/http2-frames.js";
import { NatsReader } from "../../../load/wires/nats.js";
import { RespReader, respCommand } from "../../../load/wires/redis.js";
import { PublishTemplate, writeDigits } from "../../../load/wires/wire.js";

/** Feeds the bytes in pieces of every length from 1 to all at once, and gives what was heard each time. */
function fedInPieces(
  bytes: Buffer,
  reader: (heard: unknown[]) => { feed(bytes: Buffer): void },
): readonly unknown[][] {
  return Array.from({ length: bytes.length }, (_, index) => {
    const heard: unknown[] = [];
    const fed = reader(heard);
    for (let at = 0; at < bytes.length; at += index + 1) fed.feed(bytes.subarray(at, at + index + 1));
    return heard;
  });
}

describe("publishes built once", () => {
  it("get their number, and keep head and tail", () => {
    const template = new PublishTemplate(Buffer.from("head "), 100, Buffer.from(" tail"));
    const target = Buffer.alloc(template.size * 2);
    template.put(target, template.size, WARM_UP_BASE + 7);
    expect(target.toString("latin1", template.size)).toBe(
      `head ${numberedPayload(WARM_UP_BASE + 7, 100)} tail`,
    );
    expect(target.subarray(0, template.size).every((byte) => byte === 0)).toBe(true);
  });

  it("get digits where they are asked for", () => {
    const bytes = Buffer.from("a----b");
    writeDigits(bytes, 1, 4, 42);
    expect(bytes.toString()).toBe("a0042b");
  });
});

describe("NATS", () => {
  it("cuts messages and lines out of any pieces", () => {
    const bytes = Buffer.from(
      'INFO {"a":1}\r\nMSG _INBOX.j.0012 1 5\r\nM\r\nxy\r\nMSG s 1 0\r\n\r\nPING\r\n',
    );
    const reader = (heard: unknown[]): NatsReader =>
      new NatsReader({
        onMessage: (subject, payload) => heard.push([subject.toString(), payload.toString()]),
        onLine: (line) => heard.push(line),
      });
    for (const heard of fedInPieces(bytes, reader)) {
      expect(heard).toEqual(['INFO {"a":1}', ["_INBOX.j.0012", "M\r\nxy"], ["s", ""], "PING"]);
    }
  });
});

describe("RESP", () => {
  it("writes commands and cuts answers out of any pieces", () => {
    expect(respCommand("WAIT", "2", "0").toString()).toBe("*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$1\r\n0\r\n");
    const reader = (heard: unknown[]): RespReader =>
      new RespReader({
        onText: (text) => heard.push(text),
        onInteger: (value) => heard.push(value),
        onError: (message) => heard.push({ message }),
      });
    for (const heard of fedInPieces(Buffer.from("$4\r\n1\r\n0\r\n:2\r\n+OK\r\n-ERR no\r\n"), reader)) {
      expect(heard).toEqual(["1\r\n0", 2, "OK", { message: "ERR no" }]);
    }
  });
});

describe("AMQP", () => {
  it("cuts methods out of any pieces and passes over content", () => {
    const content = Buffer.concat([publishHead(1, "q", 3), Buffer.from("abc"), octets(0xce)]);
    const bytes = Buffer.concat([methodFrame(1, 60, 80, octets(1, 2)), content, methodFrame(0, 10, 41)]);
    const reader = (heard: unknown[]): AmqpReader =>
      new AmqpReader((classId, methodId, args) => heard.push([classId, methodId, ...args]));
    for (const heard of fedInPieces(bytes, reader)) {
      expect(heard.map((method) => (method as number[]).slice(0, 2))).toEqual([
        [60, 80],
        [60, 40],
        [10, 41],
      ]);
      expect(heard[0]).toEqual([60, 80, 1, 2]);
    }
  });

  it("knows the slots of delivery tags, one by one or all up to one", () => {
    const tags = new DeliveryTags(10);
    for (const slot of [5, 6, 7, 8]) tags.add(slot);
    const settle = (tag: number, multiple: boolean): number[] => {
      const slots: number[] = [];
      tags.settle(tag, multiple, (slot) => slots.push(slot));
      return slots;
    };
    expect(settle(2, false)).toEqual([6]);
    expect(settle(2, false)).toEqual([]);
    expect(settle(3, true)).toEqual([5, 7]);
    tags.add(6);
    expect(settle(5, true)).toEqual([8, 6]);
  });
});

describe("gRPC over HTTP/2", () => {
  it("cuts frames out of any pieces", () => {
    const bytes = Buffer.concat([windowUpdate(0, 5), frame(0, 1, 3, Buffer.from("ab"))]);
    const reader = (heard: unknown[]): FrameReader =>
      new FrameReader((...[type, flags, stream, body]) =>
        heard.push([type, flags, stream, body.toString("hex")]),
      );
    for (const heard of fedInPieces(bytes, reader)) {
      expect(heard).toEqual([
        [8, 0, 0, "00000005"],
        [0, 1, 3, "6162"],
      ]);
    }
  });

  it("puts a key and a value of more than 127 bytes", () => {
    const head = putHead("key", 300);
    expect(head.readUInt32BE(1)).toBe(head.length - 5 + 300);
    expect(head.subarray(5).toString("hex")).toBe("0a036b657912ac02");
  });
});
