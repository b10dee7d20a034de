/** Tests the send queue of a peer connection: its order, its size limit, and the merging of small buffers. */
import { describe, expect, test } from "vitest";
import { PeerSendQueue } from "../../../../cluster/transport/send-queue.ts";

function frame(...sizes: number[]) {
  const parts = sizes.map((size, i) => new Uint8Array(size).fill(i + 1));
  return { parts, byteLength: sizes.reduce((sum, size) => sum + size, 0) };
}

describe("the send queue", () => {
  test("merges small buffers and does not copy large ones", () => {
    const queue = new PeerSendQueue(1_000_000);
    const large = frame(10, 20_000, 5);
    queue.push(frame(3));
    queue.push(large);
    queue.push(frame(4));
    const buffers = queue.take(1_000_000);
    expect(buffers.map(({ byteLength }) => byteLength)).toEqual([13, 20_000, 9]);
    expect(buffers[1]).toBe(large.parts[1]);
    expect(queue.isEmpty).toBe(true);
    expect(queue.take(100)).toEqual([]);
  });

  test("returns all bytes in order, however pushes and takes interleave", () => {
    const queue = new PeerSendQueue(1_000_000);
    const sent: number[] = [];
    const taken: number[] = [];
    for (let i = 0; i < 500; i += 1) {
      const size = (i * 37) % 300;
      const parts = [new Uint8Array(size).fill(i), new Uint8Array([i])];
      for (const part of parts) sent.push(...part);
      expect(queue.push({ parts, byteLength: size + 1 })).toBe(true);
      if (i % 7 === 0) for (const buffer of queue.take(900)) taken.push(...buffer);
    }
    while (!queue.isEmpty) for (const buffer of queue.take(900)) taken.push(...buffer);
    expect(taken).toEqual(sent);
  });

  test("returns at least one buffer, even if that exceeds the requested size", () => {
    const queue = new PeerSendQueue(1_000_000);
    queue.push(frame(50_000));
    queue.push(frame(50_000));
    expect(queue.take(10)).toHaveLength(1);
    expect(queue.take(10)).toHaveLength(1);
  });

  test("refuses a frame that would exceed its limit, and accepts frames again once drained", () => {
    const queue = new PeerSendQueue(100);
    expect(queue.push(frame(60))).toBe(true);
    expect(queue.push(frame(41))).toBe(false);
    expect(queue.push(frame(40))).toBe(true);
    expect(queue.isFull).toBe(true);
    queue.take(1_000);
    expect(queue.push(frame(100))).toBe(true);
    expect(queue.clear()).toBe(true);
    expect(queue.clear()).toBe(false);
    expect(queue.isEmpty).toBe(true);
  });
});
