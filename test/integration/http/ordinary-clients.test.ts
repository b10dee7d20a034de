/** Tests the quirks of ordinary clients: default content types, byte order marks and extra slashes in URLs. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem, jsonOf } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { RawConnection } from "../../support/raw-http.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const post = (path: string, body: string | Uint8Array, type?: string): Promise<Response> =>
  fetch(`${host.url}${path}`, {
    method: "POST",
    body: Buffer.from(body),
    ...(type === undefined ? {} : { headers: { "content-type": type } }),
  });
const payloads = (): string[] =>
  host.broker.store.messages.map(({ payload }) => Buffer.from(payload).toString());

describe("a JSON request body", () => {
  it.each([
    ["curl -d", "application/x-www-form-urlencoded", Buffer.from('{"name":"curl"}'), "curl"],
    ["a browser's fetch() as text/plain", "text/plain;charset=UTF-8", Buffer.from('{"name":"page"}'), "page"],
    ["a client that sends no Content-Type", undefined, Buffer.from('{"name":"silent"}'), "silent"],
    [
      "an editor that adds a byte order mark",
      "application/json",
      Buffer.from('\ufeff{"name":"marked"}'),
      "marked",
    ],
    [
      "a client that declares Latin-1",
      "application/json; charset=ISO-8859-1",
      Buffer.from('{"name":"ü"}', "latin1"),
      "ü",
    ],
    [
      "a client that declares Windows-1252",
      "application/json; charset=windows-1252",
      Buffer.from('{"name":"\x80"}', "latin1"),
      "€",
    ],
    [
      "a client that declares UTF-16",
      'application/json; charset="utf-16le"',
      Buffer.from('{"name":"é"}', "utf16le"),
      "é",
    ],
  ])("from %s is accepted", async (_name, type, body, name) => {
    const answer = await post("/topics", body, type);
    expect([answer.status, await answer.json()]).toEqual([201, expect.objectContaining({ name })]);
  });

  it.each([
    ["in undeclared Latin-1", Buffer.from('{"name":"ü"}', "latin1"), "not UTF-8"],
    ["whose quotes a shell has removed", Buffer.from("{name:a}"), "not JSON: "],
    ["that is empty", Buffer.from(""), "not JSON: "],
  ])("%s is rejected with the reason", async (_name, body, reason) => {
    const answer = await post("/topics", body, "application/json");
    expect((await jsonOf(answer.clone())).detail).toContain(reason);
    await expectProblem(answer, 400, "invalid_request");
  });
});

describe("a batch", () => {
  it("with a byte order mark and CRLF line ends is stored without them", async () => {
    expect((await post("/topics/a/messages", "\ufeffone\r\ntwo\r\n", "application/x-ndjson")).status).toBe(
      201,
    );
    expect(payloads().slice(-2)).toEqual(["one", "two"]);
  });

  it.each(["\xff\xfeo\0n\0e\0\n\0", "\xfe\xff\0o\0n\0e\0\n"])(
    "in UTF-16 is rejected with an error that names the encoding",
    async (text) => {
      const before = payloads().length;
      const answer = await post("/topics/a/messages", Buffer.from(text, "latin1"), "application/x-ndjson");
      expect((await jsonOf(answer.clone())).detail).toContain("UTF-16");
      await expectProblem(answer, 400, "invalid_request");
      expect(payloads()).toHaveLength(before);
    },
  );
});

describe("an error names the remedy", () => {
  it.each([
    ["PUT", "/topics", undefined, "this path takes DELETE, GET, HEAD, OPTIONS, POST"],
    ["GET", "/topics/a/messages", { accept: "text/html" }, "application/x-ndjson"],
    ["POST", "/topics/a/messages", { origin: "https://b.example" }, "--cors-origins"],
    ["GET", "/topics/50%/messages", undefined, "%25"],
  ] as const)("%s %s", async (method, path, headers, remedy) => {
    await post("/topics/a/messages", "x");
    const answer = await fetch(`${host.url}${path}`, { method, headers: { ...headers } });
    expect((await jsonOf(answer)).detail).toContain(remedy);
  });

  it("for a TLS or MQTT client on the HTTP port", async () => {
    const raw = await RawConnection.open(host.port);
    raw.send(Buffer.from([0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0]));
    expect(await raw.closed()).toContain("--mqtt-port");
  });

  it("for an oversized batch line, by giving the line's number", async () => {
    const lines = `short\n${"x".repeat(2 * 1024 * 1024)}\n`;
    const answer = await post("/topics/a/messages", lines, "application/x-ndjson");
    expect((await jsonOf(answer.clone())).detail).toContain("line 2: ");
    await expectProblem(answer, 413, "payload_too_large");
  });
});

describe("a URL with an extra slash", () => {
  it.each(["/topics/", "/cluster/?consistency=local", "//topics", "//healthz/", "/openapi.json/"])(
    "%s is served as if the slash were absent",
    async (path) => {
      // Send the path raw, because a URL parser would treat the text after two slashes as a host.
      const raw = await RawConnection.open(host.port);
      raw.sendHead(`GET ${path} HTTP/1.1`, "Host: x", "Connection: close");
      expect(await raw.closed()).toMatch(/^HTTP\/1\.1 200 /);
    },
  );

  it("after /docs gets a relative redirect, which works under any path prefix", async () => {
    const answer = await fetch(`${host.url}/docs/?x`, { redirect: "manual" });
    expect([answer.status, answer.headers.get("location")]).toEqual([308, "../docs"]);
    expect((await fetch(`${host.url}/docs/`)).url).toBe(`${host.url}/docs`);
  });

  it("after a topic gets a 404, because the slash could be part of the topic's name", async () => {
    await post("/topics/a/messages", "x");
    await expectProblem(await fetch(`${host.url}/topics/a/`, { method: "DELETE" }), 404, "not_found");
    await expectProblem(await post("/topics/a/messages/", "x"), 404, "not_found");
    expect(host.broker.topics.get("a")).toBeDefined();
  });
});
