/** Tests the output, the reconnection and the exit of `jangada sub` against a mock node. */
import type { ServerResponse } from "node:http";
import { describe, expect, it } from "vitest";
import { node, outcomeOf, problem, run, saying, standIn, start } from "./support.ts";

function begin(response: ServerResponse): void {
  response.writeHead(200, { "content-type": "text/event-stream" });
  response.write(": hello\n\n");
}

function record(response: ServerResponse, id: string, fields: object): void {
  response.write(
    `id: ${id}\ndata: ${JSON.stringify({ id, topic: "t", offset: 0, timestamp: 1, ...fields })}\n\n`,
  );
}

describe("sub output", () => {
  it("prints each payload byte for byte, followed by a newline", async () => {
    const { url, seen } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload: "oi\r\nolá" });
      record(response, "2", { payloadBase64: Buffer.from([0, 255, 10]).toString("base64") });
      record(response, "3", { payload: "" });
    });
    const { code, stdout } = await run(["sub", "a/b", "--count", "3", "--url", url]);
    expect(stdout).toEqual(Buffer.concat([Buffer.from("oi\r\nolá\n"), Buffer.from([0, 255, 10, 10, 10])]));
    expect(code).toBe(0);
    expect(seen[0]?.url).toBe("/topics/a%2Fb/stream?topic=a%2Fb&format=json");
    expect(seen[0]?.headers).toMatchObject({ accept: "text/event-stream, application/problem+json" });
  });

  it("prints one JSON record per line with --format json", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload: "x" });
    });
    const { stdout } = await run(["sub", "t", "--format", "json", "--count", "1", "--url", url]);
    expect(stdout.toString()).toBe('{"id":"1","topic":"t","offset":0,"timestamp":1,"payload":"x"}\n');
  });

  it("escapes control characters in JSON records without changing the payload", async () => {
    const payload = "a\x7fb\x9bc\x85\x00\n\\\x80d";
    const { url } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload });
    });
    const { stdout } = await run(["sub", "t", "--format", "json", "--count", "1", "--url", url]);
    expect(JSON.parse(stdout.toString())).toEqual({ id: "1", topic: "t", offset: 0, timestamp: 1, payload });
    expect(stdout.toString()).toMatch(/^\P{Cc}+\n$/u);
  });

  it("requests several filters in one stream", async () => {
    const { url, seen } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload: "x" });
    });
    await run(["sub", "a/+", "#", "--from", "earliest", "--count", "1", "--url", url]);
    expect(seen[0]?.url).toBe("/stream?format=json&topic=a%2F%2B&topic=%23&from=earliest");
  });

  it("reports a gap on standard error and continues", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      response.write('event: gap\ndata: {"after":"1","resumedAt":"5"}\n\n');
      record(response, "6", { payload: "x" });
    });
    const { stdout, stderr } = await run(["sub", "t", "--count", "1", "--url", url]);
    expect(stdout.toString()).toBe("x\n");
    expect(stderr).toBe(
      'jangada: gap: retention removed messages before they could be shown: {"after":"1","resumedAt":"5"}\n',
    );
  });

  it.each([
    ["%I %t[%o]: %p 100%%", "1970-01-01T00:00:00.007Z a/b[3]: olá 100%\n"],
    ["%i %C|", "9 text/x|\n"],
  ])("follows the custom format %s", async (format, line) => {
    const { url } = await node((_request, response) => {
      begin(response);
      record(response, "9", {
        id: "9",
        topic: "a/b",
        offset: 3,
        timestamp: 7,
        payload: "olá",
        contentType: "text/x",
      });
    });
    const { stdout } = await run(["sub", "a/b", "--count", "1", "--url", url, "--format", format]);
    expect(stdout.toString()).toBe(line);
  });

  it("ignores unknown event types", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      response.write("event: news\ndata: ?\n\n");
      record(response, "1", { payload: "x" });
    });
    const { stdout } = await run(["sub", "t", "--count", "1", "--url", url]);
    expect(stdout.toString()).toBe("x\n");
  });
});

describe("sub reconnection", () => {
  it("resumes after the last id instead of starting over", async () => {
    const { url, seen } = await node((_request, response, number) => {
      begin(response);
      record(response, String(number), { payload: `m${number}` });
      response.end();
    });
    const { code, stdout, stderr } = await run([
      "sub",
      "t",
      "--from",
      "earliest",
      "--count",
      "3",
      "--url",
      url,
    ]);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 0, stdout: "m1\nm2\nm3\n" });
    expect(seen.map(({ headers }) => headers["last-event-id"])).toEqual([undefined, "1", "2"]);
    expect(seen.map(({ url: path }) => path.includes("from=earliest"))).toEqual([true, false, false]);
    expect(stderr).toContain("reconnecting\n");
  });

  it("resumes after a gap if no message has followed it", async () => {
    const { url, seen } = await node((_request, response, number) => {
      begin(response);
      if (number === 1) response.end('id: 5\nevent: gap\ndata: {"after":"1","resumedAt":"5"}\n\n');
      else record(response, "6", { payload: "x" });
    });
    await run(["sub", "t", "--from", "1", "--count", "1", "--url", url]);
    expect(seen[1]?.headers["last-event-id"]).toBe("5");
  });

  it("resumes at a live stream's starting position if no message has arrived", async () => {
    const { url, seen } = await node((_request, response, number) => {
      response.setHeader("jangada-position", "s-41");
      begin(response);
      if (number === 1) response.end("retry: 1\n:\n\nid: s-41\n\n");
      else record(response, "s-42", { payload: "x" });
    });
    const { stderr } = await run(["sub", "t", "--count", "1", "--url", url]);
    expect(seen[1]?.headers["last-event-id"]).toBe("s-41");
    expect(stderr).toContain("; reconnecting\n");
  });

  it("warns of possible loss when a live stream drops before its position is known", async () => {
    const { url } = await node((_request, response, number) => {
      begin(response);
      if (number === 1) response.end();
      else record(response, "1", { payload: "x" });
    });
    const { stderr } = await run(["sub", "t", "--count", "1", "--url", url]);
    expect(stderr).toContain("reconnecting live: what is published meanwhile is not shown");
  });

  it("resumes after a dropped connection, a stopped node and a 503", async () => {
    const first = await standIn((_request, response) => {
      begin(response);
      record(response, "1", { payload: "a" });
    });
    const port = Number(new URL(first.url).port);
    const child = start(["sub", "t", "--count", "2", "--url", first.url]);
    const whole = outcomeOf(child);
    await saying(child.stdout, "a\n");
    await first.close();
    await saying(child.stderr, "reconnecting");
    const second = await node((_request, response, number) => {
      if (number === 1) return problem(response, 503, "not_ready", "starting", { "retry-after": "0" });
      begin(response);
      record(response, "2", { payload: "b" });
    }, port);
    expect(await whole).toMatchObject({ code: 0, stdout: Buffer.from("a\nb\n") });
    expect(second.seen.at(-1)?.headers["last-event-id"]).toBe("1");
  });
});

describe("sub", () => {
  it("exits 0 when the topic is deleted", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      response.end("event: deleted\ndata: {}\n\n");
    });
    const { code, stderr } = await run(["sub", "t", "--url", url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "jangada: the topic was deleted\n" });
  });

  it.each(["SIGINT", "SIGTERM"] as const)("exits 0 on %s", async (signal) => {
    const { url } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload: "x" });
    });
    const child = start(["sub", "t", "--url", url]);
    const whole = outcomeOf(child);
    await saying(child.stdout, "x\n");
    child.kill(signal);
    expect(await whole).toMatchObject({ code: 0, signal: null, stderr: "" });
  });

  it("exits 0 silently when standard output is closed", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      record(response, "1", { payload: "x" });
      const timer = setInterval(() => record(response, "2", { payload: "x".repeat(65_536) }), 5);
      response.on("close", () => clearInterval(timer));
    });
    const child = start(["sub", "t", "--url", url]);
    const whole = outcomeOf(child);
    await saying(child.stdout, "x\n");
    child.stdout.destroy();
    expect(await whole).toMatchObject({ code: 0, signal: null, stderr: "" });
  });

  it("exits 1 when the node refuses the event id", async () => {
    const { url } = await node((_request, response) =>
      problem(response, 400, "invalid_cursor", "not of this stream"),
    );
    const { code, stderr } = await run(["sub", "t", "--from", "7-0-zz", "--url", url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: "jangada: invalid_cursor: not of this stream\n" });
  });

  it("exits 1 when an event is not a message record", async () => {
    const { url } = await node((_request, response) => {
      begin(response);
      response.write('data: {"hello":1}\n\n');
    });
    const { code, stderr } = await run(["sub", "t", "--url", url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringMatching(/^jangada: bad_answer: /) });
  });

  it("exits 1 when the first connection fails", async () => {
    const gone = await standIn(() => undefined);
    await gone.close();
    const { code, stderr } = await run(["sub", "t", "--url", gone.url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining("jangada: unreachable: ") });
  });
});
