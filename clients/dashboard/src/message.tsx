/** One message of the tail: its place, flag, properties and payload. */
import type { TopicMessage } from "@jangada/client";
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { formatBytes, formatTime } from "../../format.js";
import { Name } from "./name.js";
import { hexOf, type PayloadForm, shownPayload, textOf } from "./payload.js";
import { Prose } from "./prose.js";
import { hashOf } from "./route.js";

/** Longer payloads are cut until the reader asks: the browser would spend its time on one message. */
const SHOWN_CHARACTERS_MAX = 2_048;

export function Message({
  message,
  form,
}: {
  readonly message: TopicMessage;
  readonly form: PayloadForm;
}): VNode {
  const [lengthMax, setLengthMax] = useState(SHOWN_CHARACTERS_MAX);
  // The tail renders several times a second.
  return useMemo(() => {
    const { id, topic, offset, publishedAt, retain, isRetained } = message;
    const bytes = message.bytes();
    const { kind, text, isCut } = shownPayload(bytes, form, lengthMax);
    return (
      <li>
        <div class="about">
          <Name text={topic} href={hashOf("messages", { topic, from: "earliest" })} />
          <time dateTime={publishedAt.toISOString()} title={publishedAt.toString()}>
            {formatTime(publishedAt)}
          </time>
          <span title={`event id ${id}`}>offset {offset}</span>
          <span>{formatBytes(bytes.length)}</span>
          {(retain || isRetained) && (
            <span class="badge alive">{bytes.length === 0 ? "retained message deleted" : "retained"}</span>
          )}
        </div>
        <Properties message={message} />
        <pre class={kind}>{text}</pre>
        {isCut && (
          <button type="button" onClick={() => setLengthMax(Number.POSITIVE_INFINITY)}>
            Show all {formatBytes(bytes.length)}
          </button>
        )}
      </li>
    );
  }, [message, form, lengthMax]);
}

function Properties({ message }: { readonly message: TopicMessage }): VNode | null {
  const { contentType, responseTopic, correlationData: data, userProperties } = message;
  const pairs = [
    ["Content type", contentType],
    ["Response topic", responseTopic],
    ["Correlation data", data && (textOf(data) ?? `${hexOf(data)} (hex)`)],
    ...userProperties,
  ].filter(([, value]) => value !== undefined);
  if (pairs.length === 0) return null;
  return (
    <dl class="properties">
      {pairs.map(([name = "", value = ""], at) => (
        <div key={at}>
          <dt>
            <Prose text={name} />
          </dt>{" "}
          <dd>
            <Prose text={value} />
          </dd>
        </div>
      ))}
    </dl>
  );
}
