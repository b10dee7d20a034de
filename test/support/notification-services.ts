/** Mocks of ntfy, Slack, Discord and Telegram, which enforce each service's body, length and rate limits. */
import type { PresetName } from "../../src/base/texts/notification-presets.ts";
import { type Call, receiver } from "./endpoints.ts";

const TOKEN = "s3same-T0ken_x";
const CHAT = "-1001234567890";

interface Response {
  readonly status: number;
  readonly body: string | object;
  readonly headers?: Record<string, string>;
  /** The text that a reader sees, if the message was accepted. */
  readonly text?: string;
  /** Matches what the service would turn into a mention, given the request's options. */
  readonly mention?: RegExp | undefined;
}

/** Counts a request and returns 0, or returns the milliseconds until a request is allowed. */
type RateLimit = (nowMs: number) => number;

function tokenBucket(burst: number, refillMs: number): RateLimit {
  let fullAtMs = Number.NEGATIVE_INFINITY;
  return (nowMs) => {
    const waitMs = Math.max(0, fullAtMs - (burst - 1) * refillMs - nowMs);
    if (waitMs === 0) fullAtMs = Math.max(fullAtMs, nowMs) + refillMs;
    return waitMs;
  };
}

function slidingWindow(count: number, windowMs: number): RateLimit {
  const times: number[] = [];
  return (nowMs) => {
    const waitMs = Math.max(0, (times.at(-count) ?? Number.NEGATIVE_INFINITY) + windowMs - nowMs);
    if (waitMs === 0) times.push(nowMs);
    return waitMs;
  };
}

function jsonOf({ headers, body }: Call) {
  try {
    return headers["content-type"]?.startsWith("application/json") ? JSON.parse(String(body)) : {};
  } catch {
    return {};
  }
}

type Respond = (call: Call, url: URL, nowMs: number) => Response;

function ntfy(): Respond {
  const requests = tokenBucket(60, 5_000);
  const daily = slidingWindow(250, 86_400_000);
  const error = (code: number): Response => ({ status: Math.floor(code / 100), body: { code } });
  return (call, { pathname, searchParams }, nowMs) => {
    if (requests(nowMs) > 0) return error(42901);
    if (pathname !== `/${TOKEN}`) return error(40301);
    // A longer body is an attachment, which this server does not allow.
    if (call.body.length >= 4_096) return error(40014);
    if (daily(nowMs) > 0) return error(42908);
    const template = searchParams.has("tpl") ? searchParams.get("m") : null;
    const text = template?.replace(/\{\{\.(\w+)\}\}/g, (_, name) => jsonOf(call)[name]) ?? String(call.body);
    return { status: 200, body: { event: "message" }, text };
  };
}

function slack(): Respond {
  const requests = tokenBucket(3, 1_000);
  return (call, { pathname }, nowMs) => {
    if (pathname !== PATHS.slack) return { status: 404, body: "no_service" };
    if (requests(nowMs) > 0) return { status: 429, body: "rate_limited", headers: { "retry-after": "1" } };
    const { text, mrkdwn } = jsonOf(call);
    if (!text) return { status: 400, body: "no_text" };
    // Slack asks for at most 4,000 characters. It would split or truncate a longer text.
    if (text.length > 4_000) return { status: 400, body: "msg_too_long" };
    const shown = mrkdwn === false ? text : text.replace(/([*~`])(.+?)\1/g, "$2");
    return { status: 200, body: "ok", text: shown, mention: /<[!@#][^>]+>|@(channel|here|all)/g };
  };
}

function discord(): Respond {
  const webhook = slidingWindow(5, 2_000);
  const channel = slidingWindow(30, 60_000);
  return (call, { pathname, searchParams }, nowMs) => {
    if (pathname.replace("/v10", "") !== PATHS.discord)
      return { status: 401, body: { message: "Invalid Webhook Token", code: 50027 } };
    const waitMs = webhook(nowMs) || channel(nowMs);
    if (waitMs > 0) return { status: 429, body: { retry_after: waitMs / 1_000, global: false } };
    const { content, allowed_mentions: allowed } = jsonOf(call);
    if (!content) return { status: 400, body: { code: 50006 } };
    if (content.length > 2_000) return { status: 400, body: { code: 50035 } };
    return {
      ...(searchParams.get("wait") === "true"
        ? { status: 200, body: { id: "1" } }
        : { status: 204, body: "" }),
      text: content.replace(/\\([^a-z\d\s])|[*_~|`]/gi, "$1"),
      mention: allowed?.parse?.length === 0 ? undefined : /@everyone|@here|<@[!&]?\d+>/g,
    };
  };
}

/** A Telegram group that has become a supergroup. */
export const OLD_GROUP = "-4711";

function telegram(): Respond {
  const chat = tokenBucket(3, 1_000);
  const group = slidingWindow(20, 60_000);
  const error = (status: number, description: string, parameters?: object): Response => ({
    status,
    body: { ok: false, error_code: status, description, parameters },
  });
  return (call, { pathname }, nowMs) => {
    if (pathname !== `${PATHS.telegram}/sendMessage`) return error(401, "Unauthorized");
    const { text, chat_id: id, parse_mode: mode } = jsonOf(call);
    if (String(id) === OLD_GROUP)
      return error(400, "Bad Request: group chat was upgraded to a supergroup chat", {
        migrate_to_chat_id: Number(CHAT),
      });
    if (String(id) !== CHAT) return error(400, "Bad Request: chat not found");
    const waitMs = chat(nowMs) || group(nowMs);
    if (waitMs > 0) return error(429, "Too Many Requests", { retry_after: Math.ceil(waitMs / 1_000) });
    if (!text) return error(400, "Bad Request: message text is empty");
    if (text.length > 4_096) return error(400, "Bad Request: message is too long");
    if (mode && /[_*<[]/.test(text)) return error(400, "Bad Request: can't parse entities");
    return { status: 200, body: { ok: true }, text, mention: /@\w+/g };
  };
}

const PATHS: Record<PresetName, string> = {
  ntfy: `/${TOKEN}`,
  slack: `/services/T01/B01/${TOKEN}`,
  discord: `/api/webhooks/42/${TOKEN}`,
  telegram: `/bot42:${TOKEN}`,
};

/** A service without a socket, for tests that control the time. */
export function serviceModel(name: PresetName) {
  const respond = { ntfy, slack, discord, telegram }[name]();
  const texts: string[] = [];
  const statuses: number[] = [];
  const mentions: string[] = [];
  const handle = (call: Call, nowMs: number) => {
    const url = new URL(call.path, "http://127.0.0.1");
    const { status, body, headers = {}, text, mention } = respond(call, url, nowMs);
    statuses.push(status);
    if (text !== undefined) texts.push(text);
    if (mention !== undefined) mentions.push(...(text?.match(mention) ?? []));
    return { status, headers, body: typeof body === "string" ? body : JSON.stringify(body) };
  };
  return { path: PATHS[name], token: TOKEN, chat: CHAT, texts, statuses, mentions, handle };
}

/** A service on a free port of 127.0.0.1. It is closed when the test ends. */
export async function notificationService(name: PresetName) {
  const model = serviceModel(name);
  const { url } = await receiver((call, response) => {
    const { status, headers, body } = model.handle(call, performance.now());
    response.writeHead(status, headers).end(body);
    return undefined;
  });
  return { ...model, address: url + model.path, wrongAddress: `${url}${model.path}0` };
}
