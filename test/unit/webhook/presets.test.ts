/** Tests notification service URLs in the forms that people paste. They are only parsed, never requested. */
import { expect, it } from "vitest";
import { PRESET_NAMES, PRESETS, presetOfAddress } from "../../../src/base/texts/notification-presets.ts";
import {
  describeDestination,
  type GivenDestination,
  makeDestination,
  urlOf,
} from "../../../src/protocols/webhook/destination.ts";
import { telegramChat } from "../../../src/protocols/webhook/preset-address.ts";
import { receiver } from "../../support/endpoints.ts";
import { testSender } from "./support.ts";

const DISCORD = "https://discord.com/api/v10/webhooks/1/sesame";
const TELEGRAM = "https://api.telegram.org/bot1:sesame/sendMessage";

const made = (given: Omit<GivenDestination, "body">, before = "") =>
  makeDestination({ body: "record", ...given }, before).destination;

it.each([
  ["ntfy", " sesame\n", "https://ntfy.sh/sesame"],
  ["ntfy", "ntfy.sh/events/", "https://ntfy.sh/events"],
  ["ntfy", "https://ntfy.sh/sesame/json", "https://ntfy.sh/sesame"],
  ["ntfy", "'https://ntfy.sh/sesame?tpl=1&m={{.text}}&p=5'", "https://ntfy.sh/sesame?p=5"],
  ["ntfy", "http://:tk_a@nas.example:81/sesame", "http://:tk_a@nas.example:81/sesame"],
  ["slack", "<hooks.slack.com/services/T/B/sesame>", "https://hooks.slack.com/services/T/B/sesame"],
  ["slack", "chat.example:8065/hooks/sesame", "https://chat.example:8065/hooks/sesame"],
  ["discord", "https://discord.com/api/webhooks/1/sesame/slack", `${DISCORD}?wait=true`],
  ["discord", `${DISCORD}?thread_id=7`, `${DISCORD}?thread_id=7&wait=true`],
  ["telegram", "1:sesame", TELEGRAM],
  ["telegram", "bot1:sesame", TELEGRAM],
  ["telegram", "api.telegram.org/bot1%3Asesame/getUpdates", TELEGRAM],
  ["telegram", `${TELEGRAM}?chat_id=7&text=hi&parse_mode=HTML`, TELEGRAM],
] as const)(
  "the %s preset accepts the address %j, masks it, and keeps it through an edit",
  (preset, url, expected) => {
    const destination = made({
      url,
      preset,
      chat: preset === "telegram" && !url.includes("chat_id") ? "7" : null,
    });
    const { to } = describeDestination(destination);
    expect(urlOf(destination)).toBe(expected);
    expect(to).not.toMatch(/sesame|events|tk_a/);
    expect(made({ url: to }, destination)).toBe(destination);
  },
);

it.each([
  ["ntfy", "ntfy.sh", "looks like https://ntfy.sh/YOUR-TOPIC"],
  ["ntfy", "ntfy.sh/open sesame", "looks like"],
  ["ntfy", "open sesame", "looks like"],
  ["ntfy", DISCORD, "belongs to Discord"],
  ["slack", "xoxb-sesame", "Incoming Webhooks"],
  ["discord", "https://discord.com/channels/1/sesame", "create a webhook"],
  ["telegram", "t.me/sesame_bot", "@BotFather"],
  ["telegram", "1:sesame", "needs a chat id"],
] as const)(
  "the %s preset refuses the address %j, and the error does not reveal it",
  (preset, url, remedy) => {
    expect(() => made({ url, preset })).toThrow(remedy);
    expect(() => made({ url, preset })).not.toThrow("sesame");
  },
);

it("a bare topic name does not switch a self-hosted ntfy to the public server", () => {
  const own = made({ url: "nas.example/a", preset: "ntfy" });
  expect(() => made({ url: "b" }, own)).toThrow("give the whole URL");
  expect(urlOf(made({ url: "b" }, made({ url: "ntfy.sh/a" }, own)))).toBe("https://ntfy.sh/b");
});

it("each notification service is recognised from its address, and each form of a Telegram chat id is accepted", () => {
  expect(PRESET_NAMES.map((name) => presetOfAddress(PRESETS[name].example))).toEqual(PRESET_NAMES);
  expect(["", "a b", "https://notslack.com/a"].map(presetOfAddress)).toEqual([null, null, null]);
  const chats = [" -100 ", "https://t.me/house", "https://web.telegram.org/a/#-100"];
  expect(chats.map(telegramChat)).toEqual(["-100", "@house", "-100"]);
});

it.each([
  ['{"message": "slow", "retry_after": 0.25}', 250],
  ['{"ok":false,"parameters":{"retry_after":34}}', 34_000],
  ['{"retry_after":60}', 60_000],
  ['{"retry_after":800}', undefined],
  ['{"retry_after":-1}', undefined],
])("a 429 with the body %s requests a delay of %s ms", async (body, retryAfterMs) => {
  const { url } = await receiver((_, response) => {
    response.writeHead(429).write(body.slice(0, -3));
    response.end(body.slice(-3));
    return undefined;
  });
  const reason = expect.stringContaining("429");
  expect(await testSender().send(url)).toEqual({ kind: "down", reason, isRateLimited: true, retryAfterMs });
});
