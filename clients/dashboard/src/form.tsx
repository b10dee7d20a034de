/**
 * A form that waits for the node's response. On failure, it shows the error next to the fields and preserves
 * the input.
 */
import type { ComponentChildren, VNode } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { noteAction } from "./double-click.ts";
import { Prose } from "./prose.tsx";
import { messageOf } from "./use-polled.ts";
import { withFieldLabel } from "./wording.ts";

/** Returns the value of the named form field, or "" for an unchecked checkbox. */
export type Values = (name: string) => string;

export function valuesOf(form: HTMLFormElement): Values {
  const given = new FormData(form);
  return (name) => String(given.get(name) ?? "");
}

/** Returns the label of a form's field without a remark such as "(optional)", or "" if there is no such field. */
function labelOf(form: HTMLFormElement, name: string): string {
  const label = form.querySelector(`[name="${name}"]`)?.closest("label");
  return (label?.firstChild?.textContent ?? "").replace(/ \(.*\)$/, "");
}

/** The error that makes a form show its reasons with a checkbox, instead of carrying out a change. */
class NeedsConfirmation extends Error {
  readonly change: string;

  constructor(reasons: readonly string[], change: string) {
    super(`${reasons.join(" ")} Nothing was changed yet.`);
    this.change = change;
  }
}

/**
 * Throws if any of `reasons` is not empty, unless the user has ticked the checkbox that the form then shows.
 * The tick holds only for this `change`, so that it does not also confirm a later edit.
 */
export function assertConfirmed(value: Values, change: unknown, reasons: readonly string[]): void {
  const given = reasons.filter((reason) => reason !== "");
  const json = JSON.stringify(change);
  if (given.length > 0 && value("sure") !== json) throw new NeedsConfirmation(given, json);
}

export interface FormProps {
  /** The label of the submit button. */
  readonly action: string;
  readonly onSubmit: (value: Values) => Promise<unknown>;
  readonly onCancel?: (() => void) | undefined;
  readonly cancel?: string;
  readonly isDangerous?: boolean;
  readonly takesFocus?: boolean;
  readonly children: ComponentChildren;
}

export function Form({
  action,
  onSubmit,
  onCancel,
  cancel = "Cancel",
  isDangerous = false,
  takesFocus = false,
  children,
}: FormProps): VNode {
  const form = useRef<HTMLFormElement>(null);
  const [isBusy, setIsBusy] = useState(false);
  const [failure, setFailure] = useState<string | null>(null);
  const [unconfirmed, setUnconfirmed] = useState<string | null>(null);
  useLayoutEffect(() => {
    if (takesFocus) form.current?.querySelector("input")?.focus();
  }, [takesFocus]);
  // An error pushes the buttons down, which in a long dialog would move both out of sight.
  useLayoutEffect(() => {
    if (failure !== null) form.current?.lastElementChild?.scrollIntoView({ block: "nearest" });
  }, [failure]);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (isBusy || form.current === null) return;
    noteAction();
    const { current } = form;
    const values = valuesOf(current);
    setIsBusy(true);
    setFailure(null);
    try {
      await onSubmit(values);
    } catch (error) {
      setFailure(withFieldLabel(messageOf(error), (name) => labelOf(current, name)));
      if (error instanceof NeedsConfirmation) setUnconfirmed(error.change);
    }
    setIsBusy(false);
  };
  return (
    <form ref={form} onSubmit={submit} aria-busy={isBusy}>
      {children}
      {failure !== null && (
        <p class="failure" role="alert">
          <Prose text={failure} />
        </p>
      )}
      {unconfirmed !== null && (
        <div class="row">
          <label class="check" key={unconfirmed}>
            <input type="checkbox" name="sure" value={unconfirmed} />
            Go ahead all the same
          </label>
        </div>
      )}
      <div class="row">
        <button type="submit" class={isDangerous ? "danger" : undefined}>
          {action}
        </button>
        {onCancel !== undefined && (
          <button type="button" onClick={onCancel}>
            {cancel}
          </button>
        )}
      </div>
    </form>
  );
}

export interface FieldProps {
  readonly label: string;
  readonly name: string;
  readonly hint?: string;
  readonly type?: "text" | "password" | "number" | "url";
  readonly required?: boolean;
  readonly placeholder?: string;
  readonly defaultValue?: string;
  /** The id of a `datalist` with suggestions. */
  readonly list?: string;
  readonly autocomplete?: "username" | "current-password" | "new-password";
  /** Receives the field's text after each edit. */
  readonly onText?: (text: string) => void;
}

/**
 * A labelled input for names and filters. Automatic capitalization and spell checking are off, so that phones
 * do not alter the text.
 */
export function Field({ label, hint, type = "text", onText, ...input }: FieldProps): VNode {
  const id = useId();
  return (
    <div class="field">
      <label>
        {label}
        <input
          autocomplete="off"
          autocapitalize="none"
          spellcheck={false}
          aria-describedby={hint === undefined ? undefined : id}
          onInput={({ currentTarget }) => onText?.(currentTarget.value)}
          {...input}
          // The cast is needed because Preact declares separate prop types for each input type.
          type={type as "text"}
        />
      </label>
      {hint !== undefined && <small id={id}>{hint}</small>}
    </div>
  );
}
