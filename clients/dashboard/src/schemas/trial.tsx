/** Tries a schema on the stored messages, and shows the result. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { exampleText, type Trial, trialText } from "../../../../src/base/texts/schemas.ts";
import { jangada } from "../api.ts";
import { Dialog } from "../dialog.tsx";
import { Prose } from "../prose.tsx";
import { messageOf } from "../use-polled.ts";
import type { Draft } from "./api.ts";

const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/** Starts a trial for each new `draft`. It requests no further page once it is no longer shown. */
export function TrialResult({ draft }: { readonly draft: Draft }): VNode {
  const [outcome, setOutcome] = useState<Trial | string | null>(null);
  useEffect(() => {
    const left = new AbortController();
    setOutcome(null);
    void jangada.schemas
      .check(draft.filter, draft.schema as object, { signal: left.signal })
      .catch(messageOf)
      .then((result) => left.signal.aborted || setOutcome(result));
    return () => left.abort();
  }, [draft]);
  return (
    <div class="trial" aria-live="polite">
      {outcome === null ? (
        <p class="hint">Checking the stored messages…</p>
      ) : typeof outcome === "string" ? (
        <p class="failure">
          <Prose text={sentence(`the messages were not checked: ${outcome}`)} />
        </p>
      ) : (
        <Findings {...outcome} />
      )}
    </div>
  );
}

function Findings(trial: Trial): VNode {
  return (
    <>
      <p class={trial.invalid > 0 ? "warning" : undefined}>{sentence(trialText(trial))}</p>
      {trial.examples.length > 0 && (
        <ul>
          {trial.examples.map(exampleText).map((text) => (
            <li key={text}>
              <Prose text={sentence(text)} />
            </li>
          ))}
        </ul>
      )}
      {trial.warnings.map((warning) => (
        <p key={warning} class="warning">
          <Prose text={`Warning: ${warning}.`} />
        </p>
      ))}
    </>
  );
}

export function CheckButton({ filter, schema }: Draft): VNode {
  const [draft, setDraft] = useState<Draft | null>(null);
  const title = `Check the schema for ${filter}`;
  return (
    <>
      <button type="button" aria-label={title} onClick={() => setDraft(draft ?? { filter, schema })}>
        Check
      </button>
      {draft !== null && (
        <Dialog title={title} onClose={() => setDraft(null)}>
          {(close) => (
            <>
              <TrialResult draft={draft} />
              <div class="row">
                <button type="button" onClick={close}>
                  Done
                </button>
              </div>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}
