/** Publishing and following side by side. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../../format.js";
import { HOME, jangada, node } from "./api.js";
import { type Draft, followLines, type MqttPlace, publishLines } from "./command-lines.js";
import { Commands } from "./commands.js";
import { Message } from "./message.js";
import { useRunAction } from "./notice.js";
import { PAYLOAD_FORMS, type PayloadForm } from "./payload.js";
import { Prose } from "./prose.js";
import { mayFollow, topicToWrite } from "./rights.js";
import { hashOf } from "./route.js";
import { usePolled } from "./use-polled.js";
import { type TailLine, useTail } from "./use-tail.js";

export function Messages({
  topic,
  from,
  identity,
}: Pick<Followed, "topic" | "from"> & { readonly identity: Identity }): VNode {
  // Following the same topic again leaves the URL unchanged but must resubscribe: the topic may have been
  // deleted.
  const [round, setRound] = useState(0);
  const again = (): void => setRound((before) => before + 1);
  const { answer: place } = usePolled(node.mqttPlace, 10_000);
  const { user } = identity;
  const writable = topicToWrite(identity);
  return (
    <div class="columns">
      {writable === undefined ? (
        <Closed title="Publish" right="write" user={user} />
      ) : (
        <Publish topic={/[+#]/.test(topic) ? writable : topic} place={place} user={user} />
      )}
      {mayFollow(identity) ? (
        <Follow
          key={`${round} ${topic} ${from}`}
          topic={topic}
          from={from}
          place={place}
          user={user}
          onAsked={again}
        />
      ) : (
        <Closed title="Follow" right="read" user={user} />
      )}
    </div>
  );
}

function Closed({
  title,
  right,
  user,
}: { readonly title: string; readonly right: string } & Pick<Followed, "user">): VNode {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      <p class="hint">
        {user === null
          ? `Log in to ${title.toLowerCase()}.`
          : `You may not ${right} any topic here. An administrator can grant it.`}
      </p>
    </section>
  );
}

function Publish({ topic, place, user }: Pick<Followed, "topic" | "place" | "user">): VNode {
  const runAction = useRunAction();
  const [draft, setDraft] = useState<Draft>({ topic, payload: "hello", retain: false, qos: 1 });
  const change = (part: Partial<Draft>): void => setDraft((before) => ({ ...before, ...part }));
  const publish = (event: Event): void => {
    event.preventDefault();
    const { payload, retain, qos } = draft;
    const publishing = jangada.publish(draft.topic, payload, { retain, qos });
    void runAction(() => publishing, `published to ${draft.topic}`);
  };
  return (
    <section aria-labelledby="publish">
      <h2 id="publish">Publish</h2>
      <form onSubmit={publish}>
        <label>
          Topic
          <input
            required
            value={draft.topic}
            onInput={({ currentTarget }) => change({ topic: currentTarget.value })}
          />
        </label>
        <label>
          Payload
          <textarea
            rows={4}
            value={draft.payload}
            onInput={({ currentTarget }) => change({ payload: currentTarget.value })}
            onKeyDown={(event) => {
              if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) publish(event);
            }}
          />
        </label>
        <div class="row">
          <label class="check">
            <input
              type="checkbox"
              checked={draft.retain}
              onInput={({ currentTarget }) => change({ retain: currentTarget.checked })}
            />
            Retain
          </label>
          <label class="check">
            QoS
            <select
              value={draft.qos}
              onInput={({ currentTarget }) => change({ qos: qosOf(currentTarget.value) })}
            >
              <option>0</option>
              <option>1</option>
              <option>2</option>
            </select>
          </label>
          <button type="submit">Publish</button>
        </div>
      </form>
      <Commands lines={publishLines(HOME, draft, place, user)} />
    </section>
  );
}

function qosOf(value: string): Draft["qos"] {
  return value === "0" ? 0 : value === "2" ? 2 : 1;
}

interface Followed {
  readonly topic: string;
  readonly from: string;
  readonly place: MqttPlace | null;
  readonly user: string | null;
  readonly onAsked: () => void;
}

function Follow({ topic, from, place, user, onAsked }: Followed): VNode {
  const [isPaused, setIsPaused] = useState(false);
  const [form, setForm] = useState<PayloadForm>("formatted");
  const { lines, count, connection, failure } = useTail(topic, from, isPaused);
  const go = (event: Event): void => {
    event.preventDefault();
    if (!(event.currentTarget instanceof HTMLFormElement)) return;
    const asked = new FormData(event.currentTarget);
    location.hash = hashOf("messages", {
      topic: String(asked.get("topic")),
      from: String(asked.get("from")).trim(),
    });
    onAsked();
  };
  return (
    <section aria-labelledby="follow">
      <h2 id="follow">
        Follow{" "}
        <code>
          <Prose text={topic} />
        </code>
      </h2>
      <form onSubmit={go} class="row">
        <label>
          Topic or filter
          <input name="topic" required defaultValue={topic} />
        </label>
        <label>
          From
          <input name="from" defaultValue={from} list="places" placeholder="now, retained, earliest" />
          <datalist id="places">
            <option value="earliest" />
            <option value="retained" />
          </datalist>
        </label>
        <button type="submit">Follow</button>
        <button type="button" aria-pressed={isPaused} onClick={() => setIsPaused(!isPaused)}>
          Pause
        </button>
      </form>
      <div class="bar">
        <p class="state">
          <span class={`dot ${failure === null ? connection : "lost"}`} aria-hidden="true" />
          {failure ?? `${stateOf(connection)}, ${formatNumber(count)} received`}
        </p>
        <FormChoice form={form} onChoose={setForm} />
      </div>
      {topic.startsWith("$SYS/") && <p>$SYS topics are served over MQTT only: use the command below.</p>}
      <ol class="tail" aria-label="Messages, newest first">
        {lines.map((line) => (
          <Line key={line.key} line={line} form={form} />
        ))}
      </ol>
      <Commands lines={followLines(HOME, topic, from, place, user)} />
    </section>
  );
}

function FormChoice({
  form,
  onChoose,
}: {
  readonly form: PayloadForm;
  readonly onChoose: (form: PayloadForm) => void;
}): VNode {
  return (
    <fieldset class="choice" aria-label="Show as">
      {PAYLOAD_FORMS.map((name) => (
        <button key={name} type="button" aria-pressed={name === form} onClick={() => onChoose(name)}>
          {name}
        </button>
      ))}
    </fieldset>
  );
}

function stateOf(connection: string): string {
  return connection === "open" ? "live" : connection === "lost" ? "reconnecting" : "connecting";
}

function Line({ line, form }: { readonly line: TailLine; readonly form: PayloadForm }): VNode {
  if (!("message" in line)) {
    return (
      <li class="gap">
        Messages between {line.gap.after} and {line.gap.resumedAt} are no longer kept.
      </li>
    );
  }
  return <Message message={line.message} form={form} />;
}
