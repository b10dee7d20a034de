/** The lists of a consumer's or a group's failed jobs: those that are still being retried, and the dead letters. */

import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatBytes, formatCount, formatNumber } from "../../../../common/format.ts";
import { describePublisher } from "../../../../src/base/texts/publisher-text.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { deadTopicOf, type FailedJob, REFUSED_QUEUE, work } from "../consumers/api.ts";
import { ago, spanOf, usePaged } from "../consumers/parts.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { shownPayload } from "../payload.ts";
import { mayManage, mayReadTopic } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";

/**
 * How often a consumer's lists of failing jobs and dead letters reload. The intervals are long because the
 * node reads every listed message. The dead letters also reload when their count changes.
 */
const RELOAD_MS = { failing: 3_000, dead: 30_000 };

interface QueueProps {
  /** A consumer, or a shared subscription, which names the topic of its dead letters. */
  readonly consumer: { readonly name: string; readonly dead: number; readonly deadTopic?: string };
  readonly onChanged: () => void;
}

export function FailingJobs({ consumer: { name }, onChanged }: QueueProps): VNode | null {
  const load = useCallback((cursor: string) => work.failedJobs(name, "failing", cursor, true), [name]);
  const { result, failure, refresh, isFirst, pager } = usePaged(load, RELOAD_MS.failing);
  if (failure === null && isFirst && !result?.rows.length) return null;
  const changed = (): void => {
    refresh();
    onChanged();
  };
  return (
    <section aria-labelledby="failing-jobs">
      <h2 id="failing-jobs">Failing jobs</h2>
      {failure !== null && <p class="failure">{failure}</p>}
      <ol class="letters">
        {result?.rows.map((job) => (
          <Job key={job.letterId ?? job.id} name={name} job={job} onChanged={changed} />
        ))}
      </ol>
      {pager}
    </section>
  );
}

export function DeadLetters({
  consumer: { name, dead, deadTopic: topic = deadTopicOf(name) },
  identity,
  onChanged,
}: QueueProps & { readonly identity: Identity }): VNode {
  const runAction = useRunAction();
  const mayAct = mayManage(identity);
  const act = (task: () => Promise<unknown>, done: string): Promise<void> =>
    runAction(task, done).then(onChanged);
  return (
    <section aria-labelledby="dead-letters">
      <div class="bar">
        <h2 id="dead-letters">Dead letters</h2>
        {dead > 0 && mayAct && (
          <div class="row">
            <ConfirmButton
              label="Discard all"
              question={`Discard all dead letters of ${name}? They cannot be redriven afterwards.`}
              onConfirm={() => act(() => work.discard(name), `discarded the dead letters of ${name}`)}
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
        <Letters name={name} dead={dead} onChanged={mayAct ? onChanged : null} />
      ) : (
        <p class="hint">
          To see them, you need permission to read <code>{topic}</code>.
        </p>
      )}
    </section>
  );
}

/** The dead letters of publishes that could not be stored. Unless `isAlone`, it shows nothing while there are none. */
export function RefusedLetters({
  identity,
  isAlone,
}: {
  readonly identity: Identity;
  readonly isAlone: boolean;
}): VNode | null {
  const name = REFUSED_QUEUE;
  const runAction = useRunAction();
  const mayAct = mayManage(identity);
  const load = useCallback((cursor: string) => work.failedJobs(name, "dead", cursor, mayAct), [mayAct]);
  const { result, failure, refresh, isFirst, pager } = usePaged(load, RELOAD_MS.failing);
  const isEmpty = isFirst && !result?.rows.length;
  if (isEmpty && failure === null && !isAlone) return null;
  const act = (task: () => Promise<unknown>, done: string): Promise<void> =>
    runAction(task, done).then(refresh);
  return (
    <section aria-labelledby="refused-letters">
      <div class="bar">
        <h2 id="refused-letters">Refused publishes</h2>
        {!isEmpty && mayAct && (
          <div class="row">
            <ConfirmButton
              label="Discard all"
              question="Discard all refused publishes? They cannot be redriven afterwards."
              onConfirm={() => act(() => work.discard(name), "discarded the refused publishes")}
            />
            <button
              type="button"
              class="primary"
              onClick={() => act(() => work.redrive(name), "the refused publishes are stored")}
            >
              Redrive all
            </button>
          </div>
        )}
      </div>
      <p class="hint">
        {isEmpty && result && "There are none. "}A message that cannot be stored becomes a dead letter here,
        if its publisher cannot be told. A redrive publishes it.
      </p>
      {failure !== null && <p class="failure">{failure}</p>}
      <ol class="letters">
        {result?.rows.map((job) => (
          <Job key={job.letterId} name={name} job={job} onChanged={mayAct ? refresh : null} />
        ))}
      </ol>
      {pager}
    </section>
  );
}

interface ListProps {
  /** The name of the consumer or the group. */
  readonly name: string;
  /** Called after a job is retried or discarded. `null` for a read-only user, which hides those buttons. */
  readonly onChanged: (() => void) | null;
}

function Letters({ name, dead, onChanged }: ListProps & { readonly dead: number }): VNode {
  const isAdmin = onChanged !== null;
  // `dead` is a dependency so that the list reloads when the number of dead letters changes.
  const load = useCallback(
    (cursor: string) => work.failedJobs(name, "dead", cursor, isAdmin),
    [name, dead, isAdmin],
  );
  const { result, failure, refresh, pager } = usePaged(load, RELOAD_MS.dead);
  const changed = (): void => {
    refresh();
    onChanged?.();
  };
  return (
    <>
      {failure !== null && <p class="failure">{failure}</p>}
      {result?.rows.length === 0 && <p class="hint">There are no more. Retention may have removed some.</p>}
      <ol class="letters">
        {result?.rows.map((job) => (
          <Job key={job.letterId} name={name} job={job} onChanged={onChanged && changed} />
        ))}
      </ol>
      {pager}
    </>
  );
}

function whenText({ state, diedAt, nextAttemptAt, giveUpAt }: FailedJob): string {
  if (diedAt !== null) return ago(diedAt);
  if (nextAttemptAt !== null) return `the next in ${spanOf(nextAttemptAt - Date.now())}`;
  if (state === "open") return "being tried now";
  if (giveUpAt !== undefined) return "retried at growing intervals";
  return state === "held" ? "held until the other side accepts a message" : "waiting for its turn";
}

function Job({ name, job, onChanged }: ListProps & { readonly job: FailedJob }): VNode {
  const { id, topic, reason, bytes, preview, publisher, giveUpAt } = job;
  const attempts = job.tries ?? job.attempts;
  const start = new TextEncoder().encode(preview ?? "");
  const { text } = shownPayload(start, "formatted", start.length);
  return (
    <li>
      <div class="letter-head">
        <Name text={topic} href={hashOf("topics", { topic })} />
        <small>
          {name !== REFUSED_QUEUE && `${formatCount(attempts, "attempt")}, `}
          {whenText(job)}, {formatBytes(bytes)}
        </small>
      </div>
      <p class="failure">
        <bdi>
          <Prose text={reason || "No reason was given."} />
        </bdi>
      </p>
      {giveUpAt !== undefined && (
        <p class="hint">
          The endpoint accepts no message, so this one is not running out of attempts. If that lasts, it
          becomes a dead letter{" "}
          {giveUpAt > Date.now() ? `in ${spanOf(giveUpAt - Date.now())} at the earliest` : "soon"}.
        </p>
      )}
      {text !== "" && <pre>{start.length < bytes ? `${text}…` : text}</pre>}
      <div class="letter-foot">
        <small>
          Id {id}
          {publisher && <bdi>, published by {describePublisher(publisher)}</bdi>}
        </small>
        {onChanged !== null && <JobActions name={name} job={job} onChanged={onChanged} />}
      </div>
    </li>
  );
}

function JobActions({ name, job, onChanged }: ListProps & { readonly job: FailedJob }): VNode {
  const runAction = useRunAction();
  const { id, topic, state } = job;
  const act = (verb: "redrive" | "discard", done: string): Promise<void> =>
    runAction(() => work.steer(name, job, verb), done).then(() => onChanged?.());
  const label = state === "dead" ? "Redrive" : "Try now";
  return (
    <div class="row">
      <ConfirmButton
        label="Discard"
        question={`Discard the message ${id} of ${topic}? ${name === REFUSED_QUEUE ? "It cannot be redriven afterwards" : `${name} will not deliver it again`}.`}
        onConfirm={() => act("discard", `discarded ${id}`)}
      />
      {state !== "open" && (
        <button
          type="button"
          aria-label={`${label}: ${id}`}
          onClick={() => act("redrive", `${id} is offered again`)}
        >
          {label}
        </button>
      )}
    </div>
  );
}
