/** Asking a node: silence has an end, what never arrived is told apart, and answers come in the words of the command line. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterEach, describe, expect, it, onTestFinished, test, vi } from "vitest";
import { ERROR_CODES } from "../../../src/base/errors.js";
import { open, requestOnce } from "../../../src/cli/remote/http.js";
import { connectionFailure, inCommandWords } from "../../../src/cli/remote/http-failure.js";
import { json, type StandIn, standIn } from "./support.js";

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

describe("a node that is silent", () => {
  test("from the beginning, as one that is stopped, is told as such", async () => {
    const url = await asking(() => undefined);
    await expect(requestOnce(url, BRIEF)).rejects.toMatchObject({
      code: "no_answer",
      message: `${url.origin} accepts connections, but the node there does not respond; is it stopped, or overloaded?`,
      retryable: true,
    });
  });

  test.each([200, 503])("in the middle of its answer %i is told as such", async (status) => {
    const url = await asking((_request, response) => response.writeHead(status).write("{"));
    await expect(requestOnce(url, BRIEF)).rejects.toMatchObject({ code: "no_answer" });
  });
});

it("gives a whole answer", async () => {
  const body = { text: "é".repeat(100_000) };
  const url = await asking((_request, response) => json(response, 200, body));
  expect(await requestOnce(url, GET)).toEqual(body);
});

it("takes a connection that was never made for a node that is not there", async () => {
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

it("does not take a slow reader for a silent node", async () => {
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

it("ends a circle of redirects", async () => {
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
])("does not try again after %s", (code, expected) => {
  const cause = Object.assign(new Error("no"), { code });
  const failure = connectionFailure(cause, new URL("https://a.example"));
  expect(failure).toMatchObject({ code: expected, retryable: false, mayBeDone: false });
});

describe("inCommandWords", () => {
  test.each(Object.entries(ERROR_CODES))("%s speaks of no header, query or route", (_code, text) => {
    const said = inCommandWords(text, 2_000);
    expect(said).not.toMatch(/Retry-After|Idempotency-Key|\?\w+=|[A-Z]+ \/(topics|sessions|cluster)/);
  });

  it("says how long to wait, if the node did", () => {
    expect(inCommandWords(ERROR_CODES.not_ready, 2_000)).toBe("the node cannot serve yet; retry after 2 s");
    expect(inCommandWords(ERROR_CODES.not_ready, undefined)).toBe(
      "the node cannot serve yet; retry in a moment",
    );
  });
});
