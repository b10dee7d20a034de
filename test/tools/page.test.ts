/** The benchmarks' full store, and the fan-out on a schedule. */

import { linkSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { PAYLOAD, postOf } from "../../load/bench/clients/post.js";
import { fastify, Group } from "../../load/bench/contestants.js";
import { copyDirectory, limitFlags, watchLimit } from "../../load/bench/full-store.js";
import { atFixedRate } from "../../load/bench/parts/http2.js";
import { proofOf, tableOf } from "../../load/bench/report.js";
import { contest } from "../../load/bench/rounds.js";
import { askOnce } from "../../load/lib/http-client.js";
import { noise } from "../../load/lib/noise.js";
import { makeCertificate, tlsFlags, trusting } from "../../load/lib/tls.js";
import { needsLinux } from "../support/linux.js";

function newGroup(): Group {
  const group = new Group();
  onTestFinished(() => group.stop());
  return group;
}

it("a stall in one of several rounds shows as the worst p99, which one round does not have", () => {
  const layout = { title: "", note: "", columns: { p99: "p99", worstP99: "worst" } };
  const row = (name: string, values: number[]) => ({
    work: "",
    name,
    samples: values.map((p99) => ({ p99, proof: "ok" })),
  });
  const rows = [row("jangada", [4, 90, 6]), row("Centrifugo", [2, 2, 3]), row("Fastify", [])];
  expect(tableOf(layout, rows).rows.map((cells) => cells.slice(2, -1))).toEqual([
    ["6.00 ms (4.00–90)", "90 ms"],
    ["2.00 ms (2.00–3.00)", "3.00 ms"],
    ["3.0x worse", "30x worse"],
    ["-", "-"],
    ["-", "-"],
  ]);
  expect(tableOf(layout, [row("jangada", [4])]).columns).toEqual(["work", "server", "p99", "proof"]);
});

it("a publish in an envelope has the length of the whole", () => {
  const route = { host: "h", port: 1, path: "/p", headers: "A: b\r\n", body: `{"data":${PAYLOAD}}` };
  expect(postOf(route, "12")).toBe(
    'POST /p HTTP/1.1\r\nHost: h:1\r\nA: b\r\nContent-Type: application/json\r\nContent-Length: 11\r\n\r\n{"data":12}',
  );
});

it("a copy has the hard links of its source, and shares no file with it", () => {
  const group = newGroup();
  const [from, to] = [group.directory(0), group.directory(1)];
  mkdirSync(join(from, "snapshot"));
  writeFileSync(join(from, "file"), "text");
  linkSync(join(from, "file"), join(from, "snapshot", "file"));
  copyDirectory(from, to);
  expect(readFileSync(join(to, "snapshot", "file"), "utf8")).toBe("text");
  expect([statSync(join(from, "file")).nlink, statSync(join(to, "file")).nlink]).toEqual([2, 2]);
});

it("a fault of the servers' state is the row's proof", async () => {
  const start = async (group: Group): Promise<void> => {
    group.prove = async () => "STORE BELOW ITS LIMIT";
  };
  const rows = await contest(
    { rounds: 1, keys: [] },
    {
      contestants: [{ key: "jangada", name: "jangada", start }],
      works: [["", async () => ({ proof: "ok" })]],
    },
  );
  expect(rows.map(proofOf)).toEqual(["STORE BELOW ITS LIMIT"]);
});

describe("on Linux", () => {
  beforeEach((context) => needsLinux(context, "/proc and all addresses of 127.0.0.0/8"));

  it("a node starts with no option for Node, and proves its limit only if it was full before the load", async () => {
    const node = await newGroup().serve({ flags: [...limitFlags(35), "--message-segment-bytes", "17MiB"] });
    const command = readFileSync(`/proc/${node.child.pid}/cmdline`, "utf8").split("\0");
    expect(command.slice(1, 3)).toEqual([expect.stringMatching(/jangada\.js$/), "serve"]);
    const whenEmpty = await watchLimit(node, 35);
    const payload = noise(2 ** 19);
    for (let sent = 0; sent < 80; sent++) await askOnce(node.http, "POST", "/topics/a/messages", payload);
    const whenFull = await watchLimit(node, 35);
    expect([await whenFull(), await whenEmpty()]).toEqual(["ok", "STORE BELOW ITS LIMIT"]);
  }, 120_000);

  it.each(["HTTP/2", "Fastify"])(
    "a fan-out on a schedule by %s has its latency and its proof",
    async (kind) => {
      const group = newGroup();
      // A path of more than 254 bytes needs three bytes for its length in HPACK.
      const topic = `/topics/${"t".repeat(kind === "Fastify" ? 9 : 250)}`;
      const start = async () => {
        if (kind === "Fastify")
          return fastify({ pinned: false })
            .start(group)
            .then(({ http }) => ({ http, stream: http }));
        const certificate = await makeCertificate();
        const { http, https } = await group.serve({ flags: tlsFlags(certificate) });
        return { http, stream: { ...trusting(https, certificate), http2Streams: 1 } };
      };
      const { http, stream } = await start();
      const site = {
        publish: { ...http, path: `${topic}/messages` },
        stream: { ...stream, path: `${topic}/stream` },
      };
      const sample = await atFixedRate(30, 100, 50, 200)(site, group);
      expect(sample.proof).toBe("ok");
      expect(sample.p50).toBeGreaterThan(0);
      expect(sample.p999).toBeGreaterThanOrEqual(sample.p50!);
    },
    120_000,
  );
});
