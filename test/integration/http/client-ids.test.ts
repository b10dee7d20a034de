/** Tests that every client and session can be looked up and removed, whatever its id. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { ask } from "./access/closed-host.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const connect = (clientId: string) =>
  connectMqttJs(node.mqttPort, { protocolVersion: 4, clientId, clean: clientId === "" });

const outcome = async (line: string): Promise<unknown> => (await ask(node.url, line)).outcome;
const listed = async (): Promise<{ id: string; edge: string }[]> =>
  (await ask(node.url, "GET /clients")).json.clients;
const protocols = async (): Promise<string[]> => (await listed()).map(({ edge }) => edge);

describe("an MQTT client with the same id as an SSE stream", () => {
  async function twins(): Promise<string> {
    await expect.poll(protocols).toEqual([]);
    await autoClose(StreamClient.open(`${node.url}/topics/a/stream`));
    const { id } = (await listed())[0]!;
    await connect(id);
    return id;
  }

  it("stays connected after a first DELETE of the id ends the stream, and is disconnected by a second", async () => {
    const id = await twins();
    expect(await outcome(`DELETE /clients/${id}`)).toBe(204);
    await expect.poll(protocols).toEqual(["mqtt"]);
    expect(await outcome(`DELETE /clients/${id}`)).toBe(204);
    await expect.poll(protocols).toEqual([]);
  });

  it.each([
    ["mqtt", "sse"],
    ["sse", "mqtt"],
  ])(
    "DELETE with ?edge=%s disconnects only the client of the protocol that it names",
    async (protocol, other) => {
      const line = `DELETE /clients/${await twins()}?edge=${protocol}`;
      expect(await outcome(line)).toBe(204);
      await expect.poll(() => outcome(line)).toBe("not_found");
      expect(await protocols()).toEqual([other]);
    },
  );
});

const IDS = [
  ".",
  "..",
  "a/../b//",
  "/",
  "a\\b",
  "%",
  "%2E",
  "a+b c",
  "?a=b&edge=sse#;",
  "--json",
  "é".repeat(128),
];

describe.each(IDS)("a client or session with the id %j", (id) => {
  it("can be looked up, disconnected and deleted over HTTP", async () => {
    const client = await connect(id);
    const query = new URLSearchParams({ id });
    expect((await ask(node.url, `GET /session?${query}`)).json).toMatchObject({
      clientId: id,
      connected: true,
    });
    expect(await outcome(`DELETE /client?${query}`)).toBe(204);
    await expect.poll(() => client.connected).toBe(false);
    expect(await outcome(`DELETE /session?${query}`)).toBe(204);
    expect(await outcome(`GET /session?${query}`)).toBe("session_not_found");
  });

  it("can be looked up and deleted with the CLI", async () => {
    await connect(id);
    const said = async (verb: string): Promise<string> =>
      String((await run(["sessions", verb, "--url", node.url, "--", id])).stdout);
    expect(await said("show")).toContain(`clientId: ${id}\n`);
    expect(await said("rm")).toBe(`forgot ${id}\n`);
    expect(await said("show")).toBe("");
  });
});

it("a client that sends no id can be disconnected by its assigned id", async () => {
  await expect.poll(protocols).toEqual([]);
  const client = await connect("");
  expect(await outcome(`DELETE /client?id=${(await listed())[0]!.id}`)).toBe(204);
  await expect.poll(() => client.connected).toBe(false);
});

it.each([
  ["DELETE /client", "invalid_request"],
  ["DELETE /session?id=", "invalid_request"],
  ["DELETE /client?id=a&id=b", "invalid_request"],
  ["DELETE /client?id=a&edge=http", "invalid_request"],
  ["DELETE /sessions/", "session_not_found"],
  ["DELETE /session?id=LONG", "session_not_found"],
  ["DELETE /client?id=LONG", "not_found"],
  ["POST /session?id=a", "method_not_allowed"],
])("the client or session request %s is refused with the error %s", async (line, code) => {
  expect(await outcome(line.replace("LONG", "x".repeat(10_000)))).toBe(code);
});
