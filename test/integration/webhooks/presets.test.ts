/** Tests webhook presets (the formats of notification services such as Telegram) and test messages, with mock services. */
import { expect, it } from "vitest";
import { PRESET_NAMES, PRESETS } from "../../../src/base/texts/notification-presets.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { autoClose } from "../../support/cleanup.ts";
import { isSigned, receiver } from "../../support/endpoints.ts";
import { notificationService, OLD_GROUP } from "../../support/notification-services.ts";
import { run } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";
import { startTlsNode } from "../tls/support.ts";

const DELIVERED = { delivered: true, error: null };
const TEST = "This is a test notification from Jangada.";

async function started(config: Partial<ServeConfig> = {}) {
  const { node, lines } = await autoClose(startTlsNode(config));
  return { api: new Api(`http://${node.http}`), lines };
}

it.each(PRESET_NAMES)(
  "a %s webhook can be tested, added and corrected, and its token is never shown",
  async (preset) => {
    const { api, lines } = await started();
    const { address, wrongAddress, chat, token, texts } = await notificationService(preset);
    const wrong = { to: wrongAddress, preset, ...(preset === "telegram" && { chat }) };
    expect(await api.do("POST /consumers/phone/test", { ...wrong, to: address })).toEqual(DELIVERED);
    const { error } = await api.do("POST /consumers/phone/test", wrong);
    expect(error).toMatch(new RegExp(`^${PRESETS[preset].label} answered 40\\d [\\w ]+: .+; `));
    expect((await api.ask("POST /consumers/phone/test")).status).toBe(404);

    const added = await api.add("phone", { ...wrong, filters: ["$alarms/#"] });
    await api.do("PUT /alarms/leak", { filter: "cellar", when: "= 1" });
    await api.publish("cellar", "1");
    await api.shows("phone", { preset, state: "down", lastError: { message: error } });
    const pages = await Promise.all(["/consumers", "/overview", "/metrics"].map((path) => api.text(path)));
    for (const page of pages) expect(page).toContain("phone");
    await api.do("PATCH /consumers/phone", { to: address });
    await api.shows("phone", { done: 1 });
    await api.do("PATCH /consumers/phone", { to: added.to, filters: ["$alarms/leak/#"], paused: true });
    expect(await api.do("POST /consumers/phone/test")).toEqual(DELIVERED);
    expect(texts).toEqual([TEST, "leak: cellar is 1.", TEST]);
    expect(JSON.stringify(lines)).toContain("POST /consumers/phone/test");
    expect(JSON.stringify([added, pages, lines])).not.toContain(token);
  },
);

it("a plain webhook gets a signed test message, and can be switched to a notification service's format and back", async () => {
  const { api } = await started();
  const { url, calls } = await receiver();
  const { secret = "" } = await api.add("a", { to: `${url}/a`, body: "payload", headers: { "X-Key": "1" } });
  expect(await api.do("POST /consumers/a/test")).toEqual(DELIVERED);
  expect([isSigned(calls[0], secret), JSON.parse(String(calls[0]?.body)).text]).toEqual([true, TEST]);
  await api.do("POST /consumers/a/test?saved=false", { to: url });
  expect(calls.map(({ headers }) => headers["x-key"])).toEqual(["1", undefined]);
  for (const [preset, done, order, body] of [
    ["ntfy", 1, "none", "a/b: x"],
    [null, 2, "topic", "x"],
  ] as const) {
    await api.do("PATCH /consumers/a", { preset });
    await api.publish("a/b", "x");
    await api.shows("a", { done, order });
    expect(String(calls.at(-1)?.body)).toBe(body);
  }
  for (const [line, body, cause] of [
    ["POST /consumers/a/test", { to: (await receiver()).url }, "give the headers again"],
    ["POST /consumers/a/test", { to: url.replace("http", "mqtt") }, "only a webhook"],
    ["PATCH /consumers/a", { preset: "ntfy", maxOpen: 1 }, "combines its messages"],
    ["PATCH /consumers/a", { preset: "ntfy", to: null }, "needs the service's"],
    ["PATCH /consumers/a", { chat: "1" }, "only the preset telegram"],
  ] as const)
    expect((await api.ask(line, body)).json).toMatchObject({
      status: 400,
      detail: expect.stringContaining(cause),
    });
});

it("a webhook for a notification service outside --push-networks can be neither added nor tested", async () => {
  const { api } = await started({ pushNetworks: ["public"] });
  const { address: to, statuses } = await notificationService("ntfy");
  const added = await api.ask("PUT /consumers/a", { filters: ["a"], to, preset: "ntfy" });
  const tested = await api.ask("POST /consumers/a/test", { to, preset: "ntfy" });
  expect(added.json.detail).toContain("--push-networks");
  expect([tested.json.detail, statuses]).toEqual([added.json.detail, []]);
});

it("`consumer test` shows the new id of a Telegram group that has become a supergroup", async () => {
  const { api } = await started();
  const { address, chat } = await notificationService("telegram");
  const cli = (line: string) => run(`consumer ${line} --url ${api.url}`.split(" "));
  await cli(`add a a --preset telegram --to ${address} --chat=${OLD_GROUP}`);
  expect((await cli("test a")).stderr).toContain(`enter its new chat id, ${chat}`);
});

it("`consumer test` shows Telegram's error for a wrong chat id, and succeeds once the id is corrected", async () => {
  const { api } = await started();
  const { address, chat, texts } = await notificationService("telegram");
  const cli = (line: string) => run(`consumer ${line} --url ${api.url}`.split(" "));
  expect(String((await cli(`add a a --preset telegram --to ${address} --chat 1`)).stdout)).toBe("added a\n");
  expect(await cli("test a")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("does not know the chat"),
  });
  await cli(`set a --chat ${chat}`);
  expect([(await cli("test a")).code, texts]).toEqual([0, [TEST]]);
});
