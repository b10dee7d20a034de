/** Tests the node's web pages: every referenced file is served, nothing is loaded from other hosts, and caching works. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { RawConnection } from "../../support/raw-http.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
let html: string;
beforeAll(async () => {
  node = await startTestNode();
  html = await (await fetch(node.url)).text();
});
afterAll(() => node.close());

/** Returns the files that a page or module references. */
function namedIn(text: string): string[] {
  const named = text.matchAll(/(?:href|src)="(assets\/[^"]+)"|from ?"(\.{1,2}\/[^"]+)"/g);
  return [...named].map(([, attribute, imported]) => attribute ?? imported ?? "");
}

it("every file that the dashboard needs is served with the right content type", async () => {
  const waiting = namedIn(html).map((name) => new URL(name, `${node.url}/`).href);
  const seen = new Set<string>();
  for (let url = waiting.pop(); url !== undefined; url = waiting.pop()) {
    if (seen.has(url)) continue;
    seen.add(url);
    const answer = await fetch(url);
    expect(answer.status, url).toBe(200);
    expect(answer.headers.get("content-type"), url).toMatch(
      /\.css$/.test(url) ? /^text\/css/ : /^text\/javascript/,
    );
    for (const name of namedIn(await answer.text())) waiting.push(new URL(name, url).href);
  }
  expect([...seen].filter((url) => url.endsWith(".js")).length).toBeGreaterThan(2);
});

describe("the page at /", () => {
  it("has a Content-Security-Policy that allows only its own scripts, and names no other host", async () => {
    const policy = (await fetch(node.url)).headers.get("content-security-policy") ?? "";
    expect(policy).toContain("script-src 'self';");
    expect(policy).toContain("default-src 'none'");
    expect(html).not.toMatch(/https?:\/\/(?!www\.w3\.org)/);
  });

  it("returns 304 for a matching ETag", async () => {
    const etag = (await fetch(node.url)).headers.get("etag") ?? "";
    const again = await fetch(node.url, { headers: { "if-none-match": etag } });
    expect([again.status, await again.text()]).toEqual([304, ""]);
  });

  it("rejects POST with a 405", async () => {
    const answer = await fetch(node.url, { method: "POST" });
    expect([answer.status, answer.headers.get("allow")]).toEqual([405, "GET, HEAD, OPTIONS"]);
  });
});

it.each(["/assets/../../../package.json", "/assets/%2e%2e/%2e%2e/package.json", "/assets/", "/package.json"])(
  "a request for the page %s returns 404",
  async (path) => {
    const connection = await RawConnection.open(node.httpPort);
    const answer = await connection
      .sendHead(`GET ${path} HTTP/1.1`, "Host: localhost")
      .until((text) => text.includes("\r\n\r\n"));
    connection.socket.destroy();
    expect(answer).toMatch(/^HTTP\/1\.1 404 /);
  },
);
