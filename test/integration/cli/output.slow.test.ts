/** Tests the program's output to a pipe. A slow reader must get all of it, and a reader that exits or stalls must not hang the program. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { json, node, PROGRAM, problem, run, saying, start } from "./support.ts";

/** These lines slightly overfill a pipe's 64 KiB buffer. The rest waits inside Node, but is too small to trigger backpressure. */
const LINES = Array.from({ length: 1_000 }, (_, i) => `${i} `.padEnd(70, "."));

function publish(response: ServerResponse, payloads: readonly string[]): void {
  response.writeHead(200, { "content-type": "text/event-stream" });
  response.write(":\n\n");
  for (const [i, payload] of payloads.entries()) {
    const record = { id: `${i}`, topic: "t", offset: i, timestamp: 1, payload };
    response.write(`id: ${i}\ndata: ${JSON.stringify(record)}\n\n`);
  }
}

interface Piped {
  /** The reader's output. The program's exit code is appended to `stderr`. */
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** Starts the reader, which waits until this is called. */
  read(): void;
}

/** Runs `jangada ... | reader` through a real pipe. Node's own stdio pipes are sockets, which have larger buffers. */
function piped(args: readonly string[], reader: string): Piped {
  const line = `{ "$0" "$@"; echo "exit $?" >&2; } | { read -r go <&3; ${reader}; }`;
  const shell: ChildProcess = spawn("sh", ["-c", line, process.execPath, PROGRAM, ...args], {
    stdio: ["ignore", "pipe", "pipe", "pipe"],
  });
  const [, stdout, stderr, go] = shell.stdio;
  if (!(stdout instanceof Readable && stderr instanceof Readable && go instanceof Writable)) {
    throw new Error("no pipes");
  }
  return { stdout, stderr, read: () => go.end("\n") };
}

describe("a slow reader", () => {
  it("receives all of standard output", async () => {
    const { promise: hasEnded, resolve: ended } = Promise.withResolvers<void>();
    const { url } = await node((_request, response) => {
      response.once("close", () => ended());
      publish(response, LINES);
    });
    const { stdout, stderr, read } = piped(["sub", "t", "--count", "1000", "--url", url], "cat");
    await hasEnded;
    read();
    expect(await text(stdout)).toBe(`${LINES.join("\n")}\n`);
    expect(await text(stderr)).toBe("exit 0\n");
  });

  it("receives all of standard error", async () => {
    const detail = "no ".repeat(500_000);
    const { url } = await node((_request, response) => problem(response, 400, "invalid_request", detail));
    const { code, stderr } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, length: stderr.length }).toEqual({
      code: 1,
      length: `jangada: invalid_request: ${detail}\n`.length,
    });
  });
});

describe("a reader that has exited", () => {
  it("does not block the exit, and a failed command still exits 1", async () => {
    const { url } = await node((_request, response, number) => {
      if (number > 1) return problem(response, 400, "invalid_cursor", "not of this stream");
      publish(response, LINES);
      response.end();
    });
    const { stderr, read } = piped(["sub", "t", "--url", url], "exit");
    await saying(stderr, "invalid_cursor");
    read();
    expect(await text(stderr)).toBe("exit 1\n");
  });

  it("does not stop pub --ndjson from publishing every batch", async () => {
    const answer = { count: 1, firstId: "a", lastId: "b".repeat(100_000) };
    const { url, seen } = await node((_request, response) => json(response, 201, answer));
    const home = mkdtempSync(join(tmpdir(), "jangada-pub-"));
    onTestFinished(() => rmSync(home, { recursive: true }));
    const file = join(home, "lines");
    writeFileSync(file, "x\n".repeat(10_000));
    const { stderr, read } = piped(["pub", "t", "--ndjson", "--file", file, "--url", url], "head -c 1");
    read();
    expect(await text(stderr)).toBe("exit 0\n");
    expect(seen).toHaveLength(4);
  });

  it("from the standard error pipe only does not make the command fail", async () => {
    // The first stream ends at once, so the command writes a reconnection note to the closed pipe before the message arrives.
    const { url } = await node((_request, response, number) => {
      publish(response, number === 1 ? [] : ["x"]);
      if (number === 1) response.end();
    });
    const child = start(["sub", "t", "--count", "1", "--url", url]);
    child.stderr.destroy();
    const [said, [code]] = await Promise.all([text(child.stdout), once(child, "exit")]);
    expect({ said, code }).toEqual({ said: "x\n", code: 0 });
  });
});

describe("when standard output cannot be written", () => {
  it.each([
    ["version", ["version"]],
    ["help", ["help"]],
    ["pub", ["pub", "t", "x"]],
  ])("the command exits 1 with a one-line error: %s", async (_when, args) => {
    const { url } = await node((_request, response) => json(response, 201, { id: "1" }));
    const child = spawn("sh", ["-c", 'exec "$0" "$@" >/dev/full', process.execPath, PROGRAM, ...args], {
      env: { ...process.env, JANGADA_URL: url },
      stdio: ["ignore", "ignore", "pipe"],
    });
    const [said, [code]] = await Promise.all([text(child.stderr), once(child, "exit")]);
    expect(said).toMatch(/^jangada: output_failed: [^\n]*ENOSPC[^\n]*\n$/);
    expect(code).toBe(1);
  });

  it("pub --ndjson still publishes every line, and reports the error at the end", async () => {
    const { url, seen } = await node((_request, response) =>
      json(response, 201, { count: 1, firstId: "a", lastId: "b" }),
    );
    const args = ["pub", "t", "--ndjson", "--url", url];
    const child = spawn("sh", ["-c", 'exec "$0" "$@" >/dev/full', process.execPath, PROGRAM, ...args], {
      stdio: ["pipe", "ignore", "pipe"],
    });
    child.stdin.end("x\n".repeat(10_000));
    const [said, [code]] = await Promise.all([text(child.stderr), once(child, "exit")]);
    expect(said).toMatch(/^jangada: output_failed: [^\n]*ENOSPC[^\n]*; what was asked for is done\n$/);
    expect([code, seen.reduce((bytes, { body }) => bytes + body.length, 0)]).toEqual([1, 20_000]);
  });
});

describe("a reader that never reads", () => {
  it("does not stop the program from exiting on SIGTERM", async () => {
    const { url } = await node((_request, response) => publish(response, ["x".repeat(4_000_000)]));
    const child = start(["sub", "t", "--url", url]);
    // The first bytes have arrived. The rest stay blocked, because the test stops reading.
    await saying(child.stdout, "x");
    child.kill("SIGTERM");
    const stderr = saying(child.stderr, "\n");
    expect(await once(child, "exit")).toEqual([1, null]);
    expect(await stderr).toMatch(/^jangada: output_unread: [^\n]+\n$/);
    child.stdout.destroy();
  });
});
