/** A form that asks the node to explain why a user is or is not allowed to read or write a topic. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Field, Form, type Values } from "../form.tsx";
import { Prose } from "../prose.tsx";
import { access, type Decision } from "./api.ts";
import { groupsIn } from "./input.ts";
import { RuleTable } from "./rule-parts.tsx";

export function Why(): VNode {
  const [decision, setDecision] = useState<Decision | null>(null);
  const explain = async (value: Values): Promise<void> => {
    setDecision(null);
    const question = {
      user: value("user").trim(),
      right: value("right"),
      topic: value("topic").trim(),
      clientId: value("clientId").trim(),
      groups: groupsIn(value("groups")).join(","),
    };
    setDecision(await access.why(question));
  };
  return (
    <div class="columns">
      <Form action="Explain" onSubmit={explain}>
        <Field label="User" name="user" hint="Empty for an anonymous client." />
        <label>
          Permission
          <select name="right">
            <option>read</option>
            <option>write</option>
            <option>publisher</option>
          </select>
        </label>
        <Field label="Topic" name="topic" required />
        <div class="pairs">
          <Field label="Client id" name="clientId" hint="For rules with %c." />
          <Field label="Groups" name="groups" hint="If empty, those of its connected client." />
        </div>
      </Form>
      <div class="decision" aria-live="polite">
        {decision === null ? (
          <p class="hint">The node explains one decision, and names the grants and deny rules behind it.</p>
        ) : (
          <>
            <h3 class={decision.allowed ? "alive" : "failure"}>{decision.allowed ? "Allowed" : "Refused"}</h3>
            <p>
              <Prose text={decision.reason} />
            </p>
            <RuleTable caption="Deny rules" rules={decision.deniedBy ? [decision.deniedBy] : []} />
            <RuleTable caption="Grants" rules={decision.grants} />
          </>
        )}
      </div>
    </div>
  );
}
