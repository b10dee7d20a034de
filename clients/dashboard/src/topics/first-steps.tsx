/**
 * The getting-started panel. It appears next to the topic tree when there is no selected topic and no chart,
 * and replaces the tree on a node without topics.
 */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { HOME, node } from "../api.ts";
import { publishLines } from "../command-lines.ts";
import { copy } from "../commands.tsx";
import { useRunAction } from "../notice.tsx";
import { mayFollow, mayManage, topicToWrite } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";

interface FirstStepsProps {
  readonly identity: Identity;
  readonly isEmpty: boolean;
}

export function FirstSteps({ identity, isEmpty }: FirstStepsProps): VNode {
  const topic = topicToWrite(identity);
  const empty = mayManage(identity)
    ? "This node has no topics yet."
    : "There is no topic yet that you may read.";
  const title = isEmpty
    ? topic === undefined
      ? "No topics yet"
      : "Send the first message"
    : "Choose a topic";
  return (
    <section class="first-steps" aria-labelledby="first-steps">
      <h2 id="first-steps">{title}</h2>
      <p>
        {isEmpty
          ? `${empty} A topic appears here as soon as a message is published to it.`
          : "Click a topic to see its value, its history and a chart, which you can pin to this screen. Click a branch to see the messages beneath it."}
      </p>
      {isEmpty && topic !== undefined && <PublishCommands topic={topic} user={identity.user} />}
      <p class="first-links">
        {mayManage(identity) && <a href={hashOf("clients")}>Add a device</a>}
        {topic !== undefined && <a href={hashOf("topics", { topic })}>Publish from this page</a>}
        {mayFollow(identity) && <a href={hashOf("topics", { topic: "#" })}>Follow all messages</a>}
      </p>
    </section>
  );
}

function PublishCommands({ topic, user }: { readonly topic: string; readonly user: string | null }): VNode {
  const runAction = useRunAction();
  const { result: place } = usePolled(node.mqttEndpoint, 60_000);
  const lines = publishLines(HOME, { topic, payload: "21.5", retain: true, qos: 1 }, place, user);
  return (
    <ul>
      {lines.map(({ what, line }) => (
        <li key={what}>
          <span>Publish with {what}</span>
          <code>
            <Prose text={line} />
          </code>
          <button
            type="button"
            aria-label={`Copy ${what}`}
            onClick={() => runAction(() => copy(line), `copied: ${what}`)}
          >
            Copy
          </button>
        </li>
      ))}
    </ul>
  );
}
