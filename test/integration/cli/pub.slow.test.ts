/** Tests the requests, the output and the retries of `jangada pub` against a mock node. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { run } from "./in-process.ts";
import { json, node, outcomeOf, PROGRAM, problem, saying, standIn, start } from "./support.ts";

/** A file of lines, none of them blank. */
const LINES = join(repositoryRoot(), "package.json");

const created = { topic: "t", id: "s1-7", offset: 6, timestamp: 1 };

describe("pub with one message", () => {
  it("posts the payload byte for byte and prints the id", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    const { code, stdout } = await run(["pub", "praça/1", "olá", "--url", url]);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 0, stdout: "s1-7\n" });
    expect(seen[0]).toMatchObject({
      method: "POST",
      url: "/topics/pra%C3%A7a%2F1/messages?topic=pra%C3%A7a%2F1",
      body: Buffer.from("olá"),
    });
    expect(seen[0]?.headers["content-type"]).toBeUndefined();
    expect(seen[0]?.headers["idempotency-key"]).toMatch(/^[a-z0-9]{24}$/);
  });

  it("sends the retain flag, expiry, QoS, content type and idempotency key", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    const flags = [
      "--retain",
      "--expires",
      "2m",
      "--qos",
      "2",
      "--content-type",
      "text/plain",
      "--key",
      "k 1",
    ];
    await run(["pub", "t", "x", ...flags, "--url", url]);
    expect(seen[0]?.url).toBe("/topics/t/messages?retain=true&expires=120&qos=2");
    expect(seen[0]?.headers).toMatchObject({ "content-type": "text/plain", "idempotency-key": "k 1" });
  });

  it("sends non-ASCII header values as UTF-8", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    await run(["pub", "t", "x", "--content-type", "text/✓", "--key", "praça", "--url", url]);
    const sent = ["content-type", "idempotency-key"].map((name) => String(seen[0]?.headers[name]));
    expect(sent.map((text) => Buffer.from(text, "latin1").toString())).toEqual(["text/✓", "praça"]);
  });

  it.each([
    ["pub", "t"],
    ["pub", "t", "-"],
  ])("reads the payload from standard input: %s %s %s", async (...args) => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    const input = Buffer.from([0, 255, 10, 13, 10]);
    await run([...args.filter((arg) => arg !== undefined), "--url", url], { input });
    expect(seen[0]?.body).toEqual(input);
  });

  it("reads the payload from a file", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    expect(await run(["pub", "t", "--file", PROGRAM, "--url", url])).toMatchObject({ code: 0 });
    expect(seen[0]?.body).toEqual(readFileSync(PROGRAM));
  });

  it("accepts an empty payload, and after -- one that begins with a dash", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    await run(["pub", "t", "", "--retain"], { env: { JANGADA_URL: url } });
    await run(["pub", "--url", url, "--", "t", "--help"]);
    expect(seen.map(({ body }) => body.toString())).toEqual(["", "--help"]);
  });

  it("prints the whole response with --json", async () => {
    const { url } = await node((_request, response) => json(response, 201, created));
    const { stdout } = await run(["pub", "t", "x", "--json", "--url", url]);
    expect(JSON.parse(stdout.toString())).toEqual(created);
  });

  it("keeps the path prefix of --url, for a node behind a proxy", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    await run(["pub", "t", "x", "--url", `${url}/broker`]);
    expect(seen[0]?.url).toBe("/broker/topics/t/messages");
  });
});

describe("pub error handling", () => {
  it("an error response prints its code and detail on one line and exits 1", async () => {
    const { url, seen } = await node((_request, response) =>
      problem(response, 413, "payload_too_large", "too\nbig"),
    );
    const { code, stdout, stderr } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stdout: stdout.toString(), stderr }).toEqual({
      code: 1,
      stdout: "",
      stderr: "jangada: payload_too_large: too big\n",
    });
    expect(seen).toHaveLength(1);
  });

  it("an error response that is not problem+json is reported by its status", async () => {
    const { url } = await node((_request, response) => response.writeHead(403).end("<html>"));
    const { code, stderr } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "jangada: http_403: the node responded with 403 Forbidden\n",
    });
  });

  it.each([502, 504])("a proxy's %i is retried with the same idempotency key", async (status) => {
    const { url, seen } = await node((_request, response, number) => {
      if (number === 1) response.writeHead(status).end("<html>");
      else json(response, 201, created);
    });
    expect(await run(["pub", "t", "x", "--url", url])).toMatchObject({ code: 0 });
    expect(seen[1]?.headers["idempotency-key"]).toBe(seen[0]?.headers["idempotency-key"]);
  });

  it("a 308 redirect is followed with the same method and body", async () => {
    const { url, seen } = await node((_request, response, number) => {
      if (number === 1) response.writeHead(308, { location: "/there" }).end();
      else json(response, 201, created);
    });
    expect(await run(["pub", "t", "x", "--url", url])).toMatchObject({ code: 0 });
    expect(seen[1]).toMatchObject({ method: "POST", url: "/there", body: Buffer.from("x") });
  });

  it("a 301 redirect, which would drop the body, is reported and not followed", async () => {
    const { url, seen } = await node((_request, response) =>
      response.writeHead(301, { location: "https://b.example/" }).end(),
    );
    const { code, stderr } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        "jangada: http_301: the node responded with 301 Moved Permanently: it is at https://b.example/\n",
    });
    expect(seen).toHaveLength(1);
  });

  it.each([
    ["p%40%C3%A9", "p@é"],
    ["100%=%40", "100%=@"],
  ])(
    "credentials in the URL go to that host, and not to a redirect's target: %s",
    async (written, password) => {
      const other = await node((_request, response) => json(response, 201, created));
      const { url, seen } = await node((_request, response) =>
        response.writeHead(307, { location: other.url }).end(),
      );
      const { code } = await run(["pub", "t", "x", "--url", url.replace("//", `//ana:${written}@`)]);
      const [proxy, next] = [seen[0], other.seen[0]].map((request) => request?.headers.authorization);
      const sent = Buffer.from(String(proxy).replace("Basic ", ""), "base64").toString();
      expect([code, sent, next]).toEqual([0, `ana:${password}`, undefined]);
    },
  );

  it("a 503 is retried with the same idempotency key", async () => {
    const { url, seen } = await node((_request, response, number) => {
      if (number < 3) problem(response, 503, "overloaded", "wait", { "retry-after": "0" });
      else json(response, 201, created);
    });
    const { code, stdout } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 0, stdout: "s1-7\n" });
    expect(seen).toHaveLength(3);
    expect(new Set(seen.map(({ headers }) => headers["idempotency-key"])).size).toBe(1);
  });

  it("a broken connection is retried with the same idempotency key", async () => {
    const { url, seen } = await node((_request, response, number) => {
      if (number === 1) response.destroy();
      else json(response, 201, created);
    });
    expect((await run(["pub", "t", "x", "--url", url])).code).toBe(0);
    expect(seen[1]?.headers["idempotency-key"]).toBe(seen[0]?.headers["idempotency-key"]);
  });

  it("outcome_unknown is retried with the same idempotency key", async () => {
    const { url, seen } = await node((_request, response, number) => {
      if (number === 1) problem(response, 504, "outcome_unknown", "nothing heard in time");
      else json(response, 201, created);
    });
    const { code, stdout } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 0, stdout: "s1-7\n" });
    expect(seen[1]?.headers["idempotency-key"]).toBe(seen[0]?.headers["idempotency-key"]);
  });

  it.each([
    ["a message", []],
    ["a batch", ["--ndjson"]],
  ])(
    "when an attempt has an unknown outcome and the retry is refused, pub prints a --key that makes it safe to resend %s",
    async (_what, flags) => {
      const { url, seen } = await node((_request, response, number) => {
        if (number === 1) problem(response, 504, "outcome_unknown", "nothing heard in time");
        else problem(response, 507, "disk_full", "no room");
      });
      const { code, stderr } = await run(["pub", "t", ...flags, "--url", url], { input: "1\n" });
      const key = String(seen[0]?.headers["idempotency-key"]).replace(/-1$/, "");
      expect({ code, stderr }).toEqual({
        code: 1,
        stderr:
          "jangada: outcome_unknown: nothing heard in time; the last try: disk_full; " +
          `the same command with --key ${key} publishes nothing twice\n`,
      });
    },
  );

  it("a persistent 503 fails after five attempts", async () => {
    const { url, seen } = await node((_request, response) =>
      problem(response, 503, "not_ready", "starting", { "retry-after": "0" }),
    );
    const { code, stderr } = await run(["pub", "t", "x", "--url", url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: "jangada: not_ready: starting\n" });
    expect(seen).toHaveLength(5);
  });

  it("an address where no node listens gives a one-line error", async () => {
    const gone = await standIn(() => undefined);
    await gone.close();
    const { code, stderr } = await run(["pub", "t", "x", "--url", gone.url]);
    expect(code).toBe(1);
    expect(stderr).toBe(
      `jangada: unreachable: no node responds at ${gone.url} (ECONNREFUSED): it does not run there, or is still starting; --url names another\n`,
    );
  });

  it("an unreadable --file gives an error that names it", async () => {
    const { code, stderr } = await run(["pub", "t", "--file", "/none"]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        "jangada: input_failed: /none cannot be read: ENOENT: no such file or directory, open '/none'\n",
    });
  });

  it.each([".", ".."])(
    "the topic %s, which cannot be a path segment, is sent in the query",
    async (topic) => {
      const { url, seen } = await node((_request, response) => json(response, 201, created));
      await run(["pub", topic, "x", "--url", url]);
      expect(seen[0]?.url).toBe(`/topic/messages?topic=${topic}`);
    },
  );
});

describe("pub --ndjson", () => {
  it("sends the lines in order and prints one line per batch", async () => {
    const { url, seen } = await node((_request, response) =>
      json(response, 201, { count: 2, firstId: "a", lastId: "b" }),
    );
    const { code, stdout } = await run(["pub", "t", "--ndjson", "--url", url], { input: '{"a":1}\n\n"b"' });
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 0, stdout: "2 a b\n" });
    expect(seen[0]?.headers["content-type"]).toBe("application/x-ndjson");
    expect(seen[0]?.body.toString()).toBe('{"a":1}\n"b"\n');
  });

  it("reads the lines of a file", async () => {
    const { url, seen } = await node((_request, response) =>
      json(response, 201, { count: 1, firstId: "a", lastId: "b" }),
    );
    await run(["pub", "t", "--ndjson", "--skip", "0", "--file", LINES, "--url", url]);
    expect(seen[0]?.body.toString()).toBe(`${readFileSync(LINES, "utf8").trimEnd()}\n`);
  });

  it("splits a long input into batches with deterministic idempotency keys", async () => {
    const { url, seen } = await node((_request, response) =>
      json(response, 201, { count: 1, firstId: "a", lastId: "b" }),
    );
    const input = `${Array.from({ length: 6_000 }, (_, i) => i).join("\n")}\n`;
    await run(["pub", "t", "--ndjson", "--key", "k", "--url", url], { input });
    expect(seen.map(({ headers }) => headers["idempotency-key"])).toEqual(["k-1", "k-2501", "k-5001"]);
    expect(Buffer.concat(seen.map(({ body }) => body)).toString()).toBe(input);
  });

  it("after a failure, prints --skip and --key flags that resend exactly the remaining batches", async () => {
    const refusing = await node((_request, response, number) => {
      if (number < 3) json(response, 201, { count: 2_500, firstId: "a", lastId: "b" });
      else problem(response, 507, "disk_full", "no room");
    });
    const input = Array.from({ length: 6_000 }, (_, i) => `${i}\n\n`).join("");
    const first = await run(["pub", "t", "--ndjson", "--url", refusing.url], { input });
    const [, flags = ""] =
      /disk_full: no room; 5000 lines are done; the same command with (--skip 5000 --key \w+) publishes nothing twice\n$/.exec(
        first.stderr,
      ) ?? [];
    expect({ code: first.code, flags }).toEqual({ code: 1, flags: expect.stringContaining("--key") });
    const { url, seen } = await node((_request, response) =>
      json(response, 201, { count: 1_000, firstId: "a", lastId: "b" }),
    );
    await run(["pub", "t", "--ndjson", ...flags.split(" "), "--url", url], { input });
    const [wanted, ...more] = seen;
    expect(more).toEqual([]);
    expect(wanted?.body).toEqual(refusing.seen[2]?.body);
    expect(wanted?.headers["idempotency-key"]).toBe(refusing.seen[2]?.headers["idempotency-key"]);
  });

  it("on SIGINT, prints the flags to resume with and exits by that signal", async () => {
    const { url } = await node((_request, response, number) => {
      if (number === 1) json(response, 201, { count: 2_500, firstId: "a", lastId: "b" });
    });
    const child = start(["pub", "t", "--ndjson", "--key", "k", "--url", url]);
    const whole = outcomeOf(child);
    child.stdin.write("x\n".repeat(5_000));
    await saying(child.stdout, "2500 a b\n");
    child.kill("SIGINT");
    expect(await whole).toMatchObject({
      signal: "SIGINT",
      stderr:
        "jangada: stopped: 2500 lines are done; the same command with --skip 2500 --key k publishes nothing twice\n",
    });
  });

  it("waits for a restarting node, then resends the pending batch with the same key", async () => {
    const stored = { count: 1, firstId: "a", lastId: "a" };
    const { promise: hasArrived, resolve: arrived } = Promise.withResolvers<void>();
    const first = await standIn((_request, response, number) => {
      if (number === 1) json(response, 201, stored);
      else arrived();
    });
    const child = start(["pub", "t", "--ndjson", "--url", first.url]);
    const whole = outcomeOf(child);
    child.stdin.write("1\n");
    await saying(child.stdout, "1 a a\n");
    child.stdin.write("2\n");
    await hasArrived;
    await first.close();
    await saying(child.stderr, `waiting for the node: no node responds at ${first.url}`);
    const second = await node(
      (_request, response) => json(response, 201, stored),
      Number(new URL(first.url).port),
    );
    child.stdin.end("3\n");
    expect(await whole).toMatchObject({ code: 0, stdout: Buffer.from("1 a a\n".repeat(3)) });
    expect(second.seen.map(({ body }) => body.toString())).toEqual(["2\n", "3\n"]);
    expect(second.seen[0]?.headers["idempotency-key"]).toBe(first.seen[1]?.headers["idempotency-key"]);
  });

  it("sends no request for empty input", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, created));
    expect(await run(["pub", "t", "--ndjson", "--url", url], { input: "" })).toMatchObject({ code: 0 });
    expect(seen).toHaveLength(0);
  });
});
