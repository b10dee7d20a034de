/**
 * The notification services that a webhook can send to, with their addresses, request bodies and limits. The
 * node, the CLI and the dashboard share this table.
 */

export const PRESET_NAMES = ["ntfy", "slack", "discord", "telegram"] as const;
export type PresetName = (typeof PRESET_NAMES)[number];

/** The texts with which a form asks for a webhook's address. */
interface AddressPrompt {
  readonly label: string;
  readonly example: string;
  /** Tells the user where to get the address. */
  readonly hint: string;
}

export interface Preset extends AddressPrompt {
  /** Matches the host names of the public service. Other hosts are allowed, for self-hosted servers. */
  readonly hosts: RegExp;
  /** Matches a valid URL path, and gives the replacement that turns it into the path to post to. */
  readonly path: readonly [pattern: RegExp, replacement: string];
  /**
   * The maximum size of a notification's text after escaping, in UTF-8 bytes. Some services count characters
   * instead, but a text never has more characters than bytes.
   */
  readonly textBytesMax: number;
  /** The minimum time between two requests. */
  readonly intervalMs: number;
  /** Escapes the markup of a service that has no plain text mode. */
  readonly escape?: (text: string) => string;
  /** Returns the JSON request body for an escaped text. Without this function, the text is the body. */
  readonly json?: (text: string, chat: string | undefined) => object;
  /**
   * Explains the error responses that no notification can avoid. Each pattern is matched against the status
   * code, a space and the body. `$1` in an explanation stands for the pattern's first group.
   */
  readonly errors: readonly (readonly [pattern: RegExp, explanation: string])[];
}

export const PLAIN_WEBHOOK: AddressPrompt = {
  label: "Webhook",
  example: "https://example.com/hook",
  hint: "Each message is sent to this address in a signed POST request.",
};

export const PRESETS: Readonly<Record<PresetName, Preset>> = {
  ntfy: {
    label: "ntfy",
    example: "https://ntfy.sh/YOUR-TOPIC",
    hint: "In the ntfy app, subscribe to a topic that nobody can guess, and copy its address.",
    hosts: /^ntfy\.sh$/,
    path: [/^(.*?\/[\w-]{1,64})(?:\/(?:json|sse|raw|ws|publish|send|trigger))?$/, "$1"],
    textBytesMax: 4_000,
    intervalMs: 1_500,
    errors: [
      [/^400.*parameter/s, "a parameter is invalid; correct what follows the ? in the address"],
      [/^401/, "the password or token is wrong or has expired; set the address again with a valid one"],
      [
        /^403.*40301/s,
        "the topic is protected; put USER:PASSWORD@ or :TOKEN@ before the host in the address",
      ],
      [/^429.*42909/s, "too many logins have failed; check the password or token, and wait a few minutes"],
      [/^429.*42908/s, "the daily message quota is used up"],
    ],
  },
  slack: {
    label: "Slack",
    example: "https://hooks.slack.com/services/T000/B000/TOKEN",
    hint: "In your Slack app's settings, open Incoming Webhooks, add one, and copy its URL.",
    hosts: /(^|\.)slack\.com$/,
    path: [/^.*\/(?:services|hooks)\/.+$/, "$&"],
    textBytesMax: 4_000,
    intervalMs: 1_000,
    json: (text) => ({ text, mrkdwn: false, parse: "none", unfurl_links: false, unfurl_media: false }),
    errors: [
      [/channel_is_archived/, "the channel is archived; restore it, and resume the webhook"],
      [/channel_not_found/, "the channel no longer exists; create a webhook for another one"],
      [/action_prohibited|channel_denied/, "an administrator has restricted posting to the channel"],
      [/^(302|40[14]|403 invalid_token)/, "the webhook was removed, or its URL is incomplete; copy it again"],
    ],
  },
  discord: {
    label: "Discord",
    example: "https://discord.com/api/webhooks/123/TOKEN",
    hint: "In the channel's settings, open Integrations, create a webhook, and copy its URL.",
    hosts: /(^|\.)discord(app)?\.com$/,
    // The API version is fixed, because older versions give `retry_after` in milliseconds.
    path: [/^(.*\/api)(?:\/v\d+)?(\/webhooks\/\d+\/[\w-]+)(?:\/slack|\/github)?$/, "$1/v10$2"],
    textBytesMax: 2_000,
    intervalMs: 2_000,
    escape: (text) => text.replace(/[\\*_~|#]|(?<=^ *)-/gm, "\\$&"),
    // Flag 4 suppresses link previews.
    json: (content) => ({ content, allowed_mentions: { parse: [] }, flags: 4 }),
    errors: [
      [/^400.*220001/s, "the channel is a forum; add ?thread_id= and a post's id to the address"],
      [/^40[14]/, "the webhook was removed, or its URL is incomplete; copy it again"],
    ],
  },
  telegram: {
    label: "Telegram",
    example: "123456789:YOUR-BOT-TOKEN",
    hint: "Create a bot with @BotFather, send the bot a message, and copy its token.",
    hosts: /^api\.telegram\.org$/,
    path: [/^(.*)\/(?:bot)?(\d+)(?::|%3A)([\w-]+)(?:\/\w+)?$/i, "$1/bot$2:$3/sendMessage"],
    textBytesMax: 4_096,
    intervalMs: 3_000,
    json: (text, chat) => ({ chat_id: chat, text, link_preview_options: { is_disabled: true } }),
    errors: [
      [/chat not found/, "the bot does not know the chat; check its id, and send the bot a message first"],
      [
        /"migrate_to_chat_id"\s*:\s*"?(-?\d{1,20})/,
        "the group has become a supergroup; enter its new chat id, $1",
      ],
      [
        /migrate_to_chat_id|upgraded to a supergroup/,
        "the group has become a supergroup; enter its new chat id",
      ],
      [/send messages to bots/, "the chat id is that of a bot; enter the id of your own chat"],
      [
        /^403.*error_code|^400.*rights/s,
        "the bot may not write to the chat; start or unblock it, or add it to the group",
      ],
      [/^40[14]/, "the bot token is wrong or revoked; copy it again from @BotFather"],
    ],
  },
};

/**
 * Completes a pasted address to a URL. It may be in quotes or angle brackets, lack its scheme, or be only a
 * Telegram bot token. If `preset` is ntfy, it may also be only a topic.
 */
export function completeAddress(pasted: string, preset?: PresetName): string {
  const text = pasted.trim().replace(/^["'`<](.*)["'`>]$/, "$1");
  if (/^(bot)?\d+:[\w-]+$/.test(text)) return `https://api.telegram.org/${text}`;
  if (preset === "ntfy" && /^[\w-]+$/.test(text)) return `https://ntfy.sh/${text}`;
  return /^[a-z][a-z\d+.-]*:\//i.test(text) ? text : `https://${text}`;
}

/** Returns the preset of the public service that a pasted address belongs to, or `null` if there is none. */
export function presetOfAddress(pasted: string): PresetName | null {
  try {
    const { hostname } = new URL(completeAddress(pasted));
    return PRESET_NAMES.find((name) => PRESETS[name].hosts.test(hostname)) ?? null;
  } catch {
    return null;
  }
}
