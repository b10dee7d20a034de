/** Helpers that run nodes and commands in the test's process. */
import { onTestFinished } from "vitest";
import type { ServeConfig } from "../../../src/config/config.ts";
import type { PublishCommand } from "../../../src/state-machine/command.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";

export const SMALL = { logSegmentBytes: 64 * 1024, messageSegmentBytes: 1024 * 1024 } as const;

export async function nodeIn(dataDir: string, more: Partial<ServeConfig> = {}): Promise<TestNode> {
  const node = await startTestNode({ ...SMALL, dataDir, ...more });
  onTestFinished(node.stop);
  return node;
}

export async function said(line: string, env: Record<string, string> = {}): Promise<string> {
  return (await jangada(line, env)).out;
}

/** Publishes to the topic `t`, and returns the event id. */
export const publish = (url: string, body: string, headers = {}): Promise<string> =>
  publishMessage(url, "t", body, "?retain=true", headers);

/** Returns the messages of the topic `t`, each as "id payload". */
export async function history(url: string): Promise<string[]> {
  const page = await (await fetch(`${url}/topics/t/messages`)).json();
  return (page as { messages: { id: string; payload: string }[] }).messages.map(
    ({ id, payload }) => `${id} ${payload}`,
  );
}

export function publishCommand(text: string): PublishCommand {
  const message = {
    payload: Buffer.from(text),
    contentType: "",
    qos: 2,
    retain: false,
    properties: new Uint8Array(0),
    expiresAtMs: 0,
  } as const;
  return {
    kind: "publish",
    topic: "t",
    messages: [message],
    autoCreate: true,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
  };
}
