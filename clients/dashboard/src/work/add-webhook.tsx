/** The form that creates a webhook, and the dialog that shows its signing secret. */
import type { VNode } from "preact";
import { useId, useState } from "preact/hooks";
import { CopyDialog, FormButton } from "../dialog.js";
import { Field, type Values } from "../form.js";
import { type NewWebhook, work } from "./api.js";

const linesOf = (text: string): string[] =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "");

function headersOf(text: string): Record<string, string> {
  const headers = linesOf(text).map((line, at) => {
    const colon = line.indexOf(":");
    if (colon < 1) throw new Error(`header ${at + 1} must be written as Name: value`);
    return [line.slice(0, colon).trim(), line.slice(colon + 1)] as const;
  });
  if (new Set(headers.map(([name]) => name)).size < headers.length)
    throw new Error("a header is there twice; give it once, with commas between its values");
  return Object.fromEntries(headers);
}

/**
 * Builds and validates a webhook from the form's values. Empty optional fields are omitted, so that the
 * node's defaults apply.
 */
function webhookOf(value: Values): NewWebhook {
  const to = value("to").trim();
  const headers = headersOf(value("headers"));
  const rate = value("rate").trim();
  // Accept only an HTTP URL as the webhook's destination. Given an MQTT URL, the server would create an MQTT
  // bridge instead of a webhook.
  if (!/^https?:\/\//i.test(to)) throw new Error("the address must begin with http:// or https://");
  if (rate !== "" && !(Number(rate) > 0))
    throw new Error("the rate must be a number above 0, such as 10 or 0.5");
  return {
    to,
    filters: linesOf(value("filters")),
    ...(Object.keys(headers).length > 0 && { headers }),
    ...(rate !== "" && { maxRate: Number(rate) }),
  };
}

interface LinesProps {
  readonly label: string;
  readonly name: string;
  readonly hint: string;
  readonly required?: boolean;
}

function Lines({ label, hint, ...input }: LinesProps): VNode {
  const id = useId();
  return (
    <div class="field">
      <label>
        {label}
        <textarea
          rows={2}
          autocomplete="off"
          autocapitalize="none"
          spellcheck={false}
          aria-describedby={id}
          {...input}
        />
      </label>
      <small id={id}>{hint}</small>
    </div>
  );
}

export function AddWebhook({ onAdded }: { readonly onAdded: () => void }): VNode {
  const [made, setMade] = useState<{ readonly name: string; readonly secret: string } | null>(null);
  const add = async (value: Values): Promise<void> => {
    setMade(await work.addWebhook(value("name").trim(), webhookOf(value)));
    onAdded();
  };
  return (
    <>
      <FormButton label="Add a webhook" action="Add" onSubmit={add}>
        <Field label="Name" name="name" required />
        <Field label="Address" name="to" hint="Each new message is posted to it." required />
        <Lines label="Topics" name="filters" hint="One topic or filter a line, such as orders/#" required />
        <Lines
          label="Headers (optional)"
          name="headers"
          hint="One a line, such as Authorization: Bearer abc. Their values are not shown again."
        />
        <Field label="Messages a second, at most (optional)" name="rate" />
      </FormButton>
      {made !== null && (
        <CopyDialog
          title={`Secret of ${made.name}`}
          hint="It is shown only now. The receiver checks the signature of each request with it."
          text={made.secret}
          onClose={() => setMade(null)}
        />
      )}
    </>
  );
}
