/** The messages that a consumer has given up on since its last redrive. */
import type { Identity, TopicMessage } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../format.js";
import { jangada } from "../api.js";
import { ConfirmButton } from "../confirm-button.js";
import { Name } from "../name.js";
import { useRunAction } from "../notice.js";
import { shownPayload } from "../payload.js";
import { Prose } from "../prose.js";
import { mayManage, mayReadTopic } from "../rights.js";
import { hashOf } from "../route.js";
import { usePolled } from "../use-polled.js";
import { deadTopicOf, work } from "./api.js";
import { type ActionProps, ago } from "./parts.js";

const LETTERS_MAX = 20;
const PAYLOAD_LENGTH_MAX = 2_000;
/** Letters may be large. A change of their count loads them sooner. */
const RELOAD_MS = 30_000;

export function DeadLetters({
  consumer: { name, dead },
  identity,
  onChanged,
}: ActionProps & { readonly identity: Identity }): VNode {
  const runAction = useRunAction();
  const topic = deadTopicOf(name);
  const act = (task: () => Promise<unknown>, done: string): Promise<void> =>
    runAction(task, done).then(onChanged);
  return (
    <section aria-labelledby="dead-letters">
      <div class="bar">
        <h2 id="dead-letters">Dead letters</h2>
        {dead > 0 && mayManage(identity) && (
          <div class="row">
            <ConfirmButton
              label="Discard"
              question={`Discard all dead letters of ${name}? This deletes the topic ${topic}, and they cannot be redriven afterwards.`}
              onSure={() => act(() => jangada.topics.delete(topic), `discarded the dead letters of ${name}`)}
            />
            <button
              type="button"
              class="primary"
              onClick={() => act(() => work.redrive(name), `the dead letters of ${name} are offered again`)}
            >
              Redrive {dead === 1 ? "it" : `all ${formatNumber(dead)}`}
            </button>
          </div>
        )}
      </div>
      {dead === 0 ? (
        <p class="hint">
          There are none. A message appears here when its last attempt has failed, and a redrive offers it
          again.
        </p>
      ) : mayReadTopic(identity, topic) ? (
        <Letters name={name} dead={dead} />
      ) : (
        <p class="hint">
          To see them, you need the right to read <code>{topic}</code>.
        </p>
      )}
    </section>
  );
}

function Letters({ name, dead }: { readonly name: string; readonly dead: number }): VNode {
  // The topic also keeps the letters that were redriven. The others are its last ones.
  const load = useCallback(() => work.deadLetters(name, Math.min(dead, LETTERS_MAX)), [name, dead]);
  const { answer, failure } = usePolled(load, RELOAD_MS);
  return (
    <>
      {failure !== null && <p class="failure">{failure}</p>}
      <ol class="letters">
        {answer?.map((letter) => (
          <Letter key={letter.id} letter={letter} />
        ))}
      </ol>
      {dead > LETTERS_MAX && (
        <p class="foot">
          These are the newest {LETTERS_MAX}.{" "}
          <a href={hashOf("topics", { topic: deadTopicOf(name) })}>Their topic</a> keeps all.
        </p>
      )}
    </>
  );
}

function Letter({ letter }: { readonly letter: TopicMessage }): VNode {
  // The node's properties come last, so a publisher's own of the same name cannot pass for them.
  const origin = (field: string): string =>
    letter.userProperties.findLast(([name]) => name === `jangada-${field}`)?.[1] ?? "";
  const [topic, attempts, bytes] = [origin("topic"), origin("attempts"), letter.bytes()];
  const { text, isCut } = shownPayload(bytes, "formatted", PAYLOAD_LENGTH_MAX);
  return (
    <li>
      <div class="letter-head">
        <Name text={topic} href={hashOf("topics", { topic })} />
        <small>
          {attempts} {attempts === "1" ? "attempt" : "attempts"}, {ago(letter.publishedAt.getTime())},{" "}
          {formatBytes(bytes.length)}
        </small>
      </div>
      <p class="failure">
        <bdi>
          <Prose text={origin("reason") || "No reason was given."} />
        </bdi>
      </p>
      {text !== "" && <pre>{isCut ? `${text}…` : text}</pre>}
    </li>
  );
}
