/** Tests how a node detects dead HTTP/1.1 clients by reading Linux's tables of TCP sockets. The samples are little-endian. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { findUnresponsivePeers } from "../../../src/base/runtime/tcp-table.ts";
import { PresenceWatch } from "../../../src/protocols/http/stream/presence-watch.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const table = (peer: string, retransmits: string): string =>
  "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n" +
  `   1: 0100007F:1F90 ${peer} 01 0000001C:00000000 01:000009F2 ${retransmits}     0        0 24519 2\n`;

it.each([
  ["192.0.2.1", table("010200C0:C350", "00000007"), true],
  ["::ffff:192.0.2.1", table("0000000000000000FFFF0000010200C0:C350", "0000000A"), true],
  ["2001:db8::1", table("B80D0120000000000000000001000000:C350", "00000007"), true],
  ["192.0.2.1", table("010200C0:C350", "00000006"), false],
  ["192.0.2.1", table("010200C0:C351", "00000007"), false],
  ["192.0.2.2", table("010200C0:C350", "00000007"), false],
  ["192.0.2.1", null, false],
])(
  "the HTTP client at %s counts as gone only if TCP keeps retransmitting on its socket (%#)",
  async (remoteAddress, text, isLost) => {
    const clock = new ManualClock();
    const read = async (): Promise<string> => text ?? Promise.reject(new Error("no such file"));
    const request = { headers: {}, socket: { localPort: 8_080, remoteAddress, remotePort: 50_000 } };
    const stream = { renew: vi.fn(), lost: vi.fn() };
    const watch = new PresenceWatch(clock, () => findUnresponsivePeers(read));
    const cancel = watch.add(request as IncomingMessage, {} as ServerResponse, stream);
    clock.advance(15_000);
    await nextTurn();
    cancel();
    expect([stream.lost.mock.calls.length > 0, clock.nextTimerMs]).toEqual([isLost, null]);
  },
);
