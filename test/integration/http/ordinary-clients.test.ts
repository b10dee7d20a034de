/** What ordinary clients send without being asked to: defaults of programs, marks of editors, slashes of addresses that were put together. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem, jsonOf } from "../../support/answers.js";
import { type HttpHost, startHttpHost } from "../../support/http-host.js";
import { RawConnection } from "../../support/raw-http.js";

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

describe("a setting in JSON", () => {
  it.each([
    ["curl -d", "application/x-www-form-urlencoded", Buffer.from('{"name":"curl"}'), "curl"],
    ["a page's fetch of a text", "text/plain;charset=UTF-8", Buffer.from('{"name":"page"}'), "page"],
    ["a client that says nothing", undefined, Buffer.from('{"name":"silent"}'), "silent"],
    ["an editor that marks UTF-8", "application/json", Buffer.from('\ufeff{"name":"marked"}'), "marked"],
    [
      "Latin-1 that is called so",
      "application/json; charset=ISO-8859-1",
      Buffer.from('{"name":"ü"}', "latin1"),
      "ü",
    ],
    [
      "UTF-16 that is called so",
      'application/json; charset="utf-16le"',
      Buffer.from('{"name":"é"}', "utf16le"),
      "é",
    ],
  ])("of %s is taken", async (_name, type, body, name) => {
    const answer = await post("/topics", body, type);
    expect([answer.status, await answer.json()]).toEqual([201, expect.objectContaining({ name })]);
  });

  it.each([
    ["Latin-1 that is called nothing", Buffer.from('{"name":"ü"}', "latin1"), "not UTF-8"],
    ["what a shell has left of the quotes", Buffer.from("{name:a}"), "not JSON: "],
    ["nothing", Buffer.from(""), "not JSON: "],
  ])("%s is refused, with the reason", async (_name, body, reason) => {
    const answer = await post("/topics", body, "application/json");
    expect((await jsonOf(answer.clone())).detail).toContain(reason);
    await expectProblem(answer, 400, "invalid_request");
  });
});

describe("a batch", () => {
  it("saved on Windows begins with its first line", async () => {
    expect((await post("/topics/a/messages", "\ufeffone\r\ntwo\r\n", "application/x-ndjson")).status).toBe(
      201,
    );
    expect(payloads().slice(-2)).toEqual(["one", "two"]);
  });

  it.each(["\xff\xfeo\0n\0e\0\n\0", "\xfe\xff\0o\0n\0e\0\n"])(
    "in UTF-16 is refused, and says so",
    async (text) => {
      const before = payloads().length;
      const answer = await post("/topics/a/messages", Buffer.from(text, "latin1"), "application/x-ndjson");
      expect((await jsonOf(answer.clone())).detail).toContain("UTF-16");
      await expectProblem(answer, 400, "invalid_request");
      expect(payloads()).toHaveLength(before);
    },
  );
});

describe("a refusal says what would do", () => {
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

  it("to a program that speaks TLS, or MQTT, too", async () => {
    const raw = await RawConnection.open(host.port);
    raw.send(Buffer.from([0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0]));
    expect(await raw.closed()).toContain("--mqtt-port");
  });

  it("of a line that is too long says which", async () => {
    const lines = `short\n${"x".repeat(2 * 1024 * 1024)}\n`;
    const answer = await post("/topics/a/messages", lines, "application/x-ndjson");
    expect((await jsonOf(answer.clone())).detail).toContain("line 2: ");
    await expectProblem(answer, 413, "payload_too_large");
  });
});

describe("an address with a slash too many", () => {
  it.each(["/topics/", "/cluster/?consistency=local", "//topics", "//healthz/", "/openapi.json/"])(
    "%s is the one without it",
    async (path) => {
      // As it is: URLs would take what follows two slashes for a host.
      const raw = await RawConnection.open(host.port);
      raw.sendHead(`GET ${path} HTTP/1.1`, "Host: x", "Connection: close");
      expect(await raw.closed()).toMatch(/^HTTP\/1\.1 200 /);
    },
  );

  it("of a page leads to the page, below any path", async () => {
    const answer = await fetch(`${host.url}/docs/?x`, { redirect: "manual" });
    expect([answer.status, answer.headers.get("location")]).toEqual([308, "../docs"]);
    expect((await fetch(`${host.url}/docs/`)).url).toBe(`${host.url}/docs`);
  });

  it("of a topic may be the end of its name: nothing is done", async () => {
    await post("/topics/a/messages", "x");
    await expectProblem(await fetch(`${host.url}/topics/a/`, { method: "DELETE" }), 404, "not_found");
    await expectProblem(await post("/topics/a/messages/", "x"), 404, "not_found");
    expect(host.broker.topics.get("a")).toBeDefined();
  });
});
