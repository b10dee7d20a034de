/** A form field for a topic or filter, which suggests the existing topics that begin with what is typed. */
import type { VNode } from "preact";
import { useEffect, useId, useState } from "preact/hooks";
import type { TopicPage } from "../../js/src/wire.ts";
import { read } from "./api.ts";
import { Field, type FieldProps } from "./form.tsx";

const SUGGESTIONS_MAX = 50;
/** How long the user must stop typing before suggestions are requested. */
export const TYPING_PAUSE_MS = 200;

export function TopicField(props: FieldProps): VNode {
  const id = useId();
  const [prefix, setPrefix] = useState(props.defaultValue ?? "");
  const [names, setNames] = useState<readonly string[]>([]);
  useEffect(() => {
    const left = new AbortController();
    const query = new URLSearchParams({ prefix, limit: String(SUGGESTIONS_MAX), consistency: "local" });
    const suggest = (): Promise<void> =>
      read<TopicPage>(`topics?${query}`, left.signal).then(
        ({ topics }) => setNames(topics.map(({ name }) => name)),
        // The field works without suggestions, and submitting the form reports a node that does not respond.
        () => undefined,
      );
    const timer = setTimeout(suggest, TYPING_PAUSE_MS);
    return () => {
      clearTimeout(timer);
      left.abort();
    };
  }, [prefix]);
  return (
    <div onInput={({ target }) => setPrefix((target as HTMLInputElement).value)}>
      <Field {...props} list={id} />
      <datalist id={id}>
        {names.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </div>
  );
}
