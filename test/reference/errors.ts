/** Generates the reference for the errors in src/base/errors.ts. test/tidy.isolated.test.ts detects codes missing from it. */
import { MQTT_ERRORS, TRANSPORT_ERRORS } from "../../src/base/connection-errors.ts";
import { type ErrorRow, REQUEST_ERRORS } from "../../src/base/errors.ts";
import { ALLOWED_REASONS, Reason } from "../../src/protocols/mqtt/packets/reason-codes.ts";
import { blocks, code, joined, list, sentence } from "./markdown.ts";

const STATUSES = {
  "Invalid requests": [400, 405, 406, 415, 422, 426],
  "Authentication and permissions": [401, 403, 421],
  "Missing, or in conflict": [404, 409, 412, 424],
  "A limit is reached": [413, 429, 507],
  "The node cannot serve now": [503, 504, 500],
};

/** Formats an MQTT reason code in hex, in decimal and by name, because client libraries print any of these. */
function reasonOf(name: keyof typeof Reason): string {
  const words = name.replace(/\B[A-Z]/g, " $&").toLowerCase();
  return `0x${Reason[name].toString(16).toUpperCase()} (${Reason[name]}, ${words})`;
}

function entryOf([name, row]: [string, ErrorRow<keyof typeof Reason>]): string {
  const { status, reasons, resend, redirects, text, manual } = row;
  const publisher = resend === "recoverable" ? "An MQTT 3.1 or 3.1.1 publisher" : "An MQTT publisher";
  const facts = [
    status && `HTTP: ${status}`,
    reasons && `MQTT 5.0: ${reasons.map(reasonOf).join(", or ")}`,
    resend && `${publisher} at QoS 1 or 2 is disconnected, so that it sends the message again.`,
    redirects &&
      `CONNACK and DISCONNECT have ${reasonOf("UseAnotherServer")} if the node can name another one.`,
  ];
  return blocks(
    `### ${code(name)}`,
    joined(
      " ",
      sentence(text?.replace(/'(.)'/g, "`$1`")),
      manual?.replaceAll("](", "](../").replaceAll("../reference/", ""),
    ),
    list(facts.flatMap((fact) => fact || [])),
  );
}

const withStatus = (wanted: number): string[] =>
  Object.entries(REQUEST_ERRORS)
    .filter(([, { status }]) => status === wanted)
    .map(entryOf);

const ofMqtt = (fitsPuback: boolean): string[] =>
  Object.entries(MQTT_ERRORS)
    .filter(([, { reasons }]) => ALLOWED_REASONS.puback.has(Reason[reasons[0]]) === fitsPuback)
    .map(entryOf);

export const errors = (): string[] => [
  blocks(
    ...Object.entries(STATUSES).flatMap(([title, statuses]) => [
      `## ${title}`,
      ...statuses.flatMap(withStatus),
    ]),
    "## Only over MQTT",
    ...ofMqtt(true),
  ),
  blocks(...ofMqtt(false)),
  blocks(...Object.entries(TRANSPORT_ERRORS).map(entryOf)),
];
