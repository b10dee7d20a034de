/** A bridge on one node, connected to a fake remote broker that the test controls. */

import { bridgesBy } from "../../../src/services/consumers/bridge/bridge.ts";
import { type BridgeSettings, writeBridge } from "../../../src/services/consumers/bridge/bridge-settings.ts";
import type {
  BridgeLink,
  LinkListener,
  LinkMessage,
  LinkTerms,
} from "../../../src/services/consumers/bridge/link.ts";
import { type Command, type ConsumerSettings, NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { bridgeSettings } from "../../support/bridge-settings.ts";
import { Node } from "../consumers/played-node.ts";
import { publish } from "../state-machine/fleet-commands.ts";

export const text = ({ payload }: { payload: Uint8Array }) => Buffer.from(payload).toString();

export function local(body: string, more: Parameters<typeof publish>[1] = {}): Command {
  return publish("jobs/a", { payload: Buffer.from(body), ...more });
}

export function linkMessage(body: string, more: Partial<LinkMessage> = {}): LinkMessage {
  const plain = {
    contentType: "",
    qos: 1,
    retain: false,
    properties: NO_PROPERTIES,
    expirySeconds: 0,
  } as const;
  return { topic: "site/jobs/a", payload: Buffer.from(body), ...plain, ...more };
}

export function destination(more: Partial<BridgeSettings> = {}): string {
  return writeBridge(bridgeSettings({ prefix: "site/", in: ["jobs/#"], ...more }));
}

export class PlayedLink implements BridgeLink {
  readonly url: string;
  readonly listener: LinkListener;
  /** The sent messages that have no PUBACK yet. */
  readonly sent: (LinkMessage & { done(refusal: string, isCertain?: boolean): void })[] = [];
  readonly acknowledged: string[] = [];
  state: "open" | "paused" | "closed" | "closed for good" = "open";

  constructor(url: string, listener: LinkListener) {
    this.url = url;
    this.listener = listener;
  }

  send(message: LinkMessage, done: (refusal: string) => void): void {
    this.sent.push({ ...message, done });
  }

  pause(): void {
    this.state = "paused";
  }

  resume(): void {
    this.state = "open";
  }

  close(endsSession: boolean): void {
    this.state = endsSession ? "closed for good" : "closed";
  }

  bring(body: string, more: Partial<LinkMessage> = {}): void {
    this.listener.received(linkMessage(body, more), () => {
      this.acknowledged.push(body);
    });
  }
}

export class BridgeNode extends Node {
  readonly links: readonly PlayedLink[];

  constructor() {
    const links: PlayedLink[] = [];
    super(bridgesBy({ open: (_, url, listener) => links[links.push(new PlayedLink(url, listener)) - 1]! }));
    this.links = links;
  }

  get link(): PlayedLink {
    return this.links.at(-1)!;
  }

  /** Advances the time, and commits the resulting commands. */
  async settle(ms = 0): Promise<void> {
    await this.pass(ms);
    await this.pass(0);
  }

  async accept(terms: Partial<LinkTerms> = {}, problem = ""): Promise<void> {
    this.link.listener.connected({ protocol: "5.0", sendMax: 100, replay: "none", ...terms });
    this.link.listener.subscribed(problem);
    await this.settle();
  }

  async hangUp(mayBeRefusal = false): Promise<void> {
    this.link.listener.ended({ reason: "it hung up", mayBeRefusal });
    await this.settle();
  }

  /** Sends a PUBACK for every message in flight, and returns their payloads. */
  async puback(refusal = ""): Promise<string> {
    const sent = this.link.sent.splice(0);
    for (const { done } of sent) done(refusal);
    await this.settle();
    return sent.map(text).join(" ");
  }
}

/** Creates a node whose bridge has started to connect. */
export async function dialing(settings: Partial<ConsumerSettings> = {}): Promise<BridgeNode> {
  const node = new BridgeNode();
  await node.put({ destination: destination(), ...settings });
  return node;
}

export async function linked(
  settings: Partial<ConsumerSettings> = {},
  terms: Partial<LinkTerms> = {},
): Promise<BridgeNode> {
  const node = await dialing(settings);
  await node.accept(terms);
  return node;
}
