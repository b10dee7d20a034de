/** A late message says when it was due. */
import { buildMessageProperties, readMessageProperties } from "../../../commands/message-properties.js";
import { limits } from "../../../limits/limits.js";
import type { OutgoingMessage } from "../../topics/commands.js";

const DUE_PROPERTY = "jangada-due";

/** `dueMs` is a date. A message whose own properties leave no room for it stays as it is. */
export function withDueTime(message: OutgoingMessage, dueMs: number): OutgoingMessage {
  const own = readMessageProperties(message.properties);
  const userProperties = own.userProperties.filter(([name]) => name !== DUE_PROPERTY);
  userProperties.push([DUE_PROPERTY, String(dueMs)]);
  const properties = buildMessageProperties({ ...own, userProperties });
  const fits =
    userProperties.length <= limits.userPropertiesMax &&
    properties.length <= limits.messagePropertiesBytesMax;
  return fits ? { ...message, properties } : message;
}
