/** Tells the user that a chart or a message list ends because of retention, and links to the setting. */
import type { VNode } from "preact";
import { hashOf } from "../route.ts";
import { formatSecond } from "./time-labels.ts";

interface RetentionProps {
  /** The topic or filter whose messages were removed. */
  readonly topic: string;
  /** When the oldest remaining message was stored, if that is known. */
  readonly beforeMs?: number;
}

export function RetentionLink({ topic }: RetentionProps): VNode {
  return <a href={hashOf("retention", { topic })}>Change how long messages are kept</a>;
}

export function RetentionNote({ topic, beforeMs }: RetentionProps): VNode {
  const removed =
    beforeMs === undefined ? "older messages" : `the messages from before ${formatSecond(beforeMs)}`;
  return (
    <p class="hint retention-note">
      Retention has removed {removed}. <RetentionLink topic={topic} />
    </p>
  );
}
