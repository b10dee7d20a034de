/** The form that publishes a message, and shows the equivalent shell commands. */
import { JangadaError } from "@jangada/client";
import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { HOME, jangada } from "../api.ts";
import { type Draft, type MqttEndpoint, publishLines } from "../command-lines.ts";
import { Commands } from "../commands.tsx";
import { ConfirmDialog } from "../confirm-button.tsx";
import { useRunAction } from "../notice.tsx";

/**
 * The maximum length of a payload that can be loaded into the form. A text area becomes slow with longer
 * text.
 */
const EDITED_CHARACTERS_MAX = 64 * 1024;

interface PublishProps {
  /** The form's initial topic, or `undefined` if the user may not publish to any topic on this page. */
  readonly topic: string | undefined;
  /** The topic's current payload, which the user can load into the form to edit. */
  readonly current?: string | undefined;
  readonly place: MqttEndpoint | null;
  readonly user: string | null;
  readonly onPublished?: (topic: string) => void;
}

/** The publish form. Without a `topic`, it shows `remedy`, which says why the user may not publish. */
export function Publish({ topic, remedy, ...rest }: PublishProps & { readonly remedy: string }): VNode {
  const refusal = rest.user === null ? "Log in to publish." : `You may not publish here. ${remedy}`;
  return (
    <section class="publish" aria-labelledby="publish">
      <h3 id="publish">Publish</h3>
      {topic === undefined ? <p class="hint">{refusal}</p> : <PublishForm topic={topic} {...rest} />}
    </section>
  );
}

/** A `catch` handler that puts the outcome before a schema's reason, which begins with the field. */
function explainInvalid(error: unknown): never {
  if (!(error instanceof JangadaError) || error.code !== "invalid_payload") throw error;
  throw new Error(`not published, because the topic's schema refuses the payload: ${error.message}`);
}

function PublishForm({
  topic,
  current,
  place,
  user,
  onPublished,
}: PublishProps & { readonly topic: string }): VNode {
  const runAction = useRunAction();
  const [draft, setDraft] = useState<Draft>({ topic, payload: "", retain: false, qos: 1 });
  const change = (part: Partial<Draft>): void => setDraft((before) => ({ ...before, ...part }));
  const [isAsking, setIsAsking] = useState(false);
  const clears = draft.retain && draft.payload === "";
  const sending = useRef<Draft | null>(null);
  const send = async (): Promise<void> => {
    // A user who gets no response may press again, which must not store the same message twice.
    if (sending.current === draft) return;
    sending.current = draft;
    const { retain, qos } = draft;
    // The client would mark a text such as 21.5 as a string, but the form publishes as a device does.
    const payload = new TextEncoder().encode(draft.payload);
    const task = (): Promise<unknown> =>
      jangada.publish(draft.topic, payload, { retain, qos }).catch(explainInvalid);
    const isPublished = await runAction(task, `published to ${draft.topic}`);
    if (sending.current === draft) sending.current = null;
    if (isPublished) onPublished?.(draft.topic);
  };
  const publish = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (clears) setIsAsking(true);
    else await send();
  };
  return (
    <>
      <form onSubmit={publish}>
        <label>
          Payload
          <textarea
            rows={Math.min(8, Math.max(2, draft.payload.split("\n", 8).length))}
            autocapitalize="none"
            spellcheck={false}
            value={draft.payload}
            onInput={({ currentTarget }) => change({ payload: currentTarget.value })}
            onKeyDown={(event) => {
              if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.repeat)
                void publish(event);
            }}
          />
        </label>
        <div class="row">
          <label class="to">
            To
            <input
              required
              autocapitalize="none"
              spellcheck={false}
              value={draft.topic}
              onInput={({ currentTarget }) => change({ topic: currentTarget.value })}
            />
          </label>
          <Options draft={draft} onChange={change} />
          {current && current.length <= EDITED_CHARACTERS_MAX && (
            <button type="button" onClick={() => change({ payload: current })}>
              Use current value
            </button>
          )}
          <button type="submit">Publish</button>
        </div>
        {clears && <p class="hint">An empty payload clears the retained message.</p>}
      </form>
      {isAsking && (
        <ConfirmDialog
          label="Clear retained"
          question={`Clear the retained message of ${draft.topic}? Its subscribers get an empty message.`}
          onConfirm={send}
          onClose={() => setIsAsking(false)}
        />
      )}
      <Commands lines={publishLines(HOME, draft, place, user)} />
    </>
  );
}

interface OptionsProps {
  readonly draft: Draft;
  readonly onChange: (part: Partial<Draft>) => void;
}

function Options({ draft, onChange }: OptionsProps): VNode {
  const qosOf = (value: string): Draft["qos"] => (value === "0" ? 0 : value === "2" ? 2 : 1);
  return (
    <>
      <label class="check">
        <input
          type="checkbox"
          checked={draft.retain}
          onInput={({ currentTarget }) => onChange({ retain: currentTarget.checked })}
        />
        Retain
      </label>
      <label class="check">
        QoS
        <select
          value={draft.qos}
          onInput={({ currentTarget }) => onChange({ qos: qosOf(currentTarget.value) })}
        >
          <option>0</option>
          <option>1</option>
          <option>2</option>
        </select>
      </label>
    </>
  );
}
