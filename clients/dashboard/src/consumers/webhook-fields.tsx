/** The fields of the form that adds or edits a webhook, with the button that sends a test. */
import type { VNode } from "preact";
import { useId, useRef, useState } from "preact/hooks";
import { formatDurationMs } from "../../../../common/units.ts";
import {
  PLAIN_WEBHOOK,
  PRESET_NAMES,
  PRESETS,
  type PresetName,
  presetOfAddress,
} from "../../../../src/base/texts/notification-presets.ts";
import { noteAction } from "../double-click.ts";
import { Field, valuesOf } from "../form.tsx";
import { Prose } from "../prose.tsx";
import { messageOf } from "../use-polled.ts";
import { type Consumer, HIDDEN, work } from "./api.ts";
import { destinationOf, presetNamed } from "./webhook-input.ts";

const CHAT_HINT =
  "A chat's id, or @channel. To find the id, write to the bot, and open api.telegram.org/botTOKEN/getUpdates with your token.";
const MASK_HINT = `${HIDDEN} hides a secret. Leave the address as it is, or paste a whole new one.`;

interface WebhookFieldsProps {
  /** The values with which the form begins. */
  readonly initial: Partial<Consumer>;
  /** The webhook being edited. Omitted when adding one. */
  readonly saved?: Consumer;
}

export function WebhookFields(props: WebhookFieldsProps): VNode {
  // Keep the first values, so that polling does not change the form while the user edits it.
  const { initial, saved } = useRef(props).current;
  const [preset, setPreset] = useState<PresetName | null>(initial.preset ?? null);
  const [edits, setEdits] = useState(0);
  const { example, hint } = preset === null ? PLAIN_WEBHOOK : PRESETS[preset];
  const isServiceChosen = useRef(saved !== undefined);
  const onInput = ({ target }: Event): void => {
    const { name, value } = target as HTMLInputElement;
    setEdits(edits + 1);
    if (name === "to" && !isServiceChosen.current) setPreset(presetOfAddress(value) ?? preset);
    if (name !== "service") return;
    isServiceChosen.current = true;
    setPreset(presetNamed(value));
  };
  return (
    <div class="webhook-fields" onInput={onInput}>
      <label>
        Service
        <select name="service" value={preset ?? ""}>
          {PRESET_NAMES.map((name) => (
            <option key={name} value={name}>
              {PRESETS[name].label}
            </option>
          ))}
          <option value="">{PLAIN_WEBHOOK.label}</option>
        </select>
      </label>
      <Field
        label={preset === "telegram" ? "Address or bot token" : "Address"}
        name="to"
        placeholder={example}
        hint={saved?.to?.includes(HIDDEN) ? MASK_HINT : hint}
        defaultValue={initial.to ?? ""}
        required
      />
      {preset === "telegram" && (
        <Field label="Chat" name="chat" hint={CHAT_HINT} defaultValue={initial.chat ?? ""} />
      )}
      {/* The key discards the result of a test when a field changes. */}
      <TestButton key={edits} saved={saved} />
      {saved === undefined && <Field label="Name" name="name" defaultValue={initial.name ?? ""} required />}
      <Options initial={initial} isPlain={preset === null} />
    </div>
  );
}

function TestButton({ saved }: { readonly saved: Consumer | undefined }): VNode {
  const [outcome, setOutcome] = useState({ tone: "", text: "" });
  const isBusy = outcome.tone === "hint";
  const send = async (form: HTMLFormElement | null): Promise<void> => {
    if (isBusy || form === null) return;
    noteAction();
    setOutcome({ tone: "hint", text: "Sending…" });
    try {
      const value = valuesOf(form);
      const name = saved?.name ?? (value("name").trim() || "test");
      await work.test(name, destinationOf(value), saved !== undefined);
      setOutcome({ tone: "alive", text: "The test was sent. Check that it has arrived." });
    } catch (error) {
      setOutcome({ tone: "failure", text: messageOf(error) });
    }
  };
  return (
    <div class="row">
      <button type="button" aria-disabled={isBusy} onClick={({ currentTarget }) => send(currentTarget.form)}>
        Send a test
      </button>
      <output class={outcome.tone}>
        <Prose text={outcome.text} />
      </output>
    </div>
  );
}

/** The fields that most notifications do not need. They begin collapsed if the topics are filled in. */
function Options({
  initial,
  isPlain,
}: {
  readonly initial: Partial<Consumer>;
  readonly isPlain: boolean;
}): VNode {
  const { filters = [], headers = {}, maxRate } = initial;
  // A notification that becomes a plain webhook sends the payload, which has the alarm's `text` field.
  const [body, setBody] = useState<string>(initial.preset ? "payload" : (initial.body ?? "record"));
  return (
    <details open={filters.length === 0}>
      <summary>Topics and other options</summary>
      <div class="webhook-fields">
        <Lines
          label="Topics"
          name="filters"
          hint="One filter a line, such as orders/#, or $alarms/RULE/# for one alarm rule"
          lines={filters}
        />
        {isPlain && (
          <label>
            Body
            <select name="body" value={body} onInput={({ currentTarget }) => setBody(currentTarget.value)}>
              <option value="record">A JSON record of the message</option>
              <option value="payload">Only the payload</option>
            </select>
          </label>
        )}
        <Lines
          label="Headers (optional)"
          name="headers"
          hint="One a line, such as Authorization: Bearer abc. Their values are not shown again."
          lines={Object.entries(headers).map(([name, value]) => `${name}: ${value}`)}
        />
        <Field
          label="Messages a second, at most (optional)"
          name="maxRate"
          defaultValue={String(maxRate ?? "")}
        />
        <Retries {...initial} />
      </div>
    </details>
  );
}

const durationText = (seconds: number): string => formatDurationMs(Math.round(seconds * 1_000));

/** The attempts and delays stay empty unless they were set, because setting them changes what an outage does. */
function Retries({ ownRetries, maxAttempts, backoffSeconds = [], giveUpSeconds }: Partial<Consumer>): VNode {
  const attempts = ownRetries ? String(maxAttempts) : "";
  const delays = ownRetries ? backoffSeconds.map(durationText).join(", ") : "";
  const giveUp = giveUpSeconds === undefined ? "" : durationText(giveUpSeconds);
  return (
    <>
      <input type="hidden" name="retriesBefore" value={[attempts, delays, giveUp].join("|")} />
      <Field
        label="Attempts (optional)"
        name="maxAttempts"
        placeholder="5"
        hint="A message then becomes a dead letter. Unless you set this or the delays, attempts count only while the endpoint accepts other messages."
        defaultValue={attempts}
      />
      <Field
        label="Retry delays (optional)"
        name="backoffSeconds"
        placeholder="1s, 5s, 30s, 2m"
        defaultValue={delays}
      />
      <Field
        label="Give up after (optional)"
        name="giveUpSeconds"
        placeholder="3d"
        hint="If the endpoint rejects every message for this long, one becomes a dead letter."
        defaultValue={giveUp}
      />
    </>
  );
}

interface LinesProps {
  readonly label: string;
  readonly name: string;
  readonly hint: string;
  readonly lines: readonly string[];
}

function Lines({ label, name, hint, lines }: LinesProps): VNode {
  const id = useId();
  return (
    <div class="field">
      <label>
        {label}
        <textarea
          name={name}
          rows={2}
          autocomplete="off"
          autocapitalize="none"
          spellcheck={false}
          aria-describedby={id}
          defaultValue={lines.join("\n")}
        />
      </label>
      <small id={id}>{hint}</small>
    </div>
  );
}
