/** Validates the address of a notification service. Errors never quote it, because it contains a token. */

import { invalid, type JangadaError } from "../../base/errors.ts";
import { PRESETS, type PresetName, presetOfAddress } from "../../base/texts/notification-presets.ts";

/** Matches the query parameters that would replace a notification's text, or interpret it as markup. */
const TEXT_PARAMETER = /^(x-)?(tpl|template|m|message|md|markdown|text|parse_mode)$/i;

export function invalidAddress(preset: PresetName): JangadaError {
  const { label, example, hint } = PRESETS[preset];
  return invalid(`to: an address for ${label} looks like ${example}. ${hint}`);
}

/** Returns the URL to post to, given one that a user copied from the service or from a plain webhook. */
export function presetUrl(preset: PresetName, pasted: URL): URL {
  const { label, path } = PRESETS[preset];
  const owner = presetOfAddress(pasted.origin) ?? preset;
  if (owner !== preset)
    throw invalid(`to: this address belongs to ${PRESETS[owner].label}, but the preset is ${label}`);
  const [pattern, replacement] = path;
  const pathname = pasted.pathname.replace(/\/$/, "");
  if (!pattern.test(pathname)) throw invalidAddress(preset);
  const url = new URL(pasted);
  url.pathname = pathname.replace(pattern, replacement);
  for (const [name, value] of pasted.searchParams)
    if (TEXT_PARAMETER.test(name) || name === "chat_id" || value.includes("{{"))
      url.searchParams.delete(name);
  // Without `wait`, Discord reports success before it has stored the message.
  if (preset === "discord") url.searchParams.set("wait", "true");
  return url;
}

/** Returns a Telegram chat's id or `@name`. Also accepts a channel's link, or a URL of Telegram's web app. */
export function telegramChat(pasted: string): string {
  const chat = pasted
    .trim()
    .replace(/^(https?:\/\/)?t\.me\//, "@")
    .replace(/^https:\/\/web\.telegram\.org\/\w+\/#/, "");
  if (/^(-?\d{1,20}|@[a-z]\w{3,31})$/i.test(chat)) return chat;
  throw invalid(
    "chat: Telegram needs a chat id, such as 123456789, -1001234567890 or @channel; send the bot a message, and find the id at https://api.telegram.org/botTOKEN/getUpdates",
  );
}
