/** Tests the CLI's HTTP requests: when they time out, which failures show that nothing was sent, and how errors are worded. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterEach, describe, expect, it, onTestFinished, test, vi } from "vitest";
import { ERROR_CODES } from "../../../src/base/errors.ts";
import { open, requestOnce } from "../../../src/cli/remote/http.ts";
import { connectionFailure, inCommandWords } from "../../../src/cli/remote/http-failure.ts";
import { json, type StandIn, standIn } from "./support.ts";

const GET = { method: "GET", path: "" } as const;
const BRIEF = { ...GET, responseMsMax: 100 };

let server: StandIn | undefined;
afterEach(async () => {
  vi.useRealTimers();
  await server?.close();
  server = undefined;
});

async function asking(...wanted: Parameters<typeof standIn>): Promise<URL> {
  server = await standIn(...wanted);
  return new URL(server.url);
}

describe("a node that stops responding", () => {
  test("before the response headers causes a retryable no_answer", async () => {
    const url = await asking(() => undefined);
    await expect(requestOnce(url, BRIEF)).rejects.toMatchObject({
      code: "no_answer",
      message: `${url.origin} accepts connections, but the node there does not respond; is it stopped, or overloaded?`,
      retryable: true,
    });
  });

  test.each([200, 503])("in the middle of a %i response causes no_answer", async (status) => {
    const url = await asking((_request, response) => response.writeHead(status).write("{"));
    await expect(requestOnce(url, BRIEF)).rejects.toMatchObject({ code: "no_answer" });
  });
});

it("a large response is returned complete", async () => {
  const body = { text: "é".repeat(100_000) };
  const url = await asking((_request, response) => json(response, 200, body));
  expect(await requestOnce(url, GET)).toEqual(body);
});

it("a connection that is never established fails as unreachable, with the request known to be unsent", async () => {
  // This server never begins the TLS handshake.
  const mute = createServer((socket) => socket.on("error", () => undefined).resume());
  onTestFinished(() => void mute.close());
  await once(mute.listen(0, "127.0.0.1"), "listening");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const failure = requestOnce(new URL(`https://127.0.0.1:${(mute.address() as AddressInfo).port}`), GET);
  await once(mute, "connection");
  vi.advanceTimersByTime(10_000);
  await expect(failure).rejects.toMatchObject({ code: "unreachable", mayBeDone: false });
});

it("a slow reader does not trigger the response timeout", async () => {
  const text = "x".repeat(1_000_000);
  const url = await asking((_request, response) => response.end(text));
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  let length = 0;
  for await (const chunk of (await open(url, BRIEF)).body) {
    length += chunk.length;
    vi.advanceTimersByTime(1_000);
  }
  expect(length).toBe(text.length);
});

it("a redirect loop fails after 20 redirects", async () => {
  const url = await asking((_request, response) => response.writeHead(302, { location: "/again" }).end());
  await expect(requestOnce(url, GET)).rejects.toMatchObject({ code: "http_302" });
  expect(server?.seen).toHaveLength(21);
});

test.each([
  ["DEPTH_ZERO_SELF_SIGNED_CERT", "unreachable"],
  ["ERR_TLS_CERT_ALTNAME_INVALID", "unreachable"],
  ["ERR_SSL_WRONG_VERSION_NUMBER", "unreachable"],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", "unreachable"],
  ["HPE_INVALID_CONSTANT", "bad_answer"],
])("the connection error %s is not retryable", (code, expected) => {
  const cause = Object.assign(new Error("no"), { code });
  const failure = connectionFailure(cause, new URL("https://a.example"));
  expect(failure).toMatchObject({ code: expected, retryable: false, mayBeDone: false });
});

describe("the CLI's wording of an error", () => {
  test.each(Object.entries(ERROR_CODES))(
    "for %s mentions no HTTP header, query parameter or route",
    (_code, text) => {
      const said = inCommandWords(text, 2_000);
      expect(said).not.toMatch(/Retry-After|Idempotency-Key|\?\w+=|[A-Z]+ \/(topics|sessions|cluster)/);
    },
  );

  it("includes the wait time when the node sent one", () => {
    expect(inCommandWords(ERROR_CODES.not_ready, 2_000)).toBe("the node cannot serve yet; retry after 2 s");
    expect(inCommandWords(ERROR_CODES.not_ready, undefined)).toBe(
      "the node cannot serve yet; retry in a moment",
    );
  });
});
