/** Reads what the schemas of a cluster have let in, and what they have turned away. */
import { expect } from "vitest";
import { eventually } from "../../support/eventually.ts";
import type { Api } from "../consumers/api.ts";

export const SCHEMA = { type: "object", properties: { lat: { type: "number" } }, required: ["lat"] };
export const VALID = '{"lat":1}';
export const INVALID = '{"lat":"north"}';
export const FAULT = '"lat" must be number';

interface Message {
  readonly payload: string;
  readonly publisher?: object;
  readonly userProperties: readonly [string, string][];
}

/** Sets the schema, once the new cluster has adopted a version that has schemas. */
export async function setSchema(api: Api, filter: string): Promise<void> {
  const path = `PUT /schemas?filter=${encodeURIComponent(filter)}`;
  await eventually(() => api.do(path, SCHEMA));
}

export async function schemaOf(api: Api, filter: string) {
  return (await api.do(`GET /schemas?filter=${encodeURIComponent(filter)}`)).schemas[0];
}

async function messagesOf(api: Api, topic: string): Promise<Message[]> {
  const { outcome, json } = await api.ask(`GET /topic/messages?topic=${topic}&limit=1000&publisher=true`);
  expect([200, "topic_not_found"]).toContain(outcome);
  return json.messages ?? [];
}

export async function storedIn(api: Api, topic: string): Promise<string[]> {
  return (await messagesOf(api, topic)).map(({ payload }) => payload);
}

/** Returns the dead letters of the messages that were published to a topic. */
export async function lettersOf(api: Api, topic: string) {
  return (await messagesOf(api, "$dead/$schema")).flatMap(({ payload, publisher, userProperties }) => {
    const origin = new Map(userProperties);
    return origin.get("jangada-topic") === topic
      ? [{ payload, publisher, reason: origin.get("jangada-reason") }]
      : [];
  });
}
