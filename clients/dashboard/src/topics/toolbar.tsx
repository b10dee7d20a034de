/**
 * The toolbar of the Topics tab: the search box, the switch between tree and list, and the button that
 * creates a topic.
 */
import type { ComponentChildren, VNode } from "preact";
import { jangada } from "../api.ts";
import { FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import { useRunAction } from "../notice.tsx";
import { hashOf, type Route } from "../route.ts";

interface ToolbarProps {
  readonly route: Route;
  readonly mayAct: boolean;
  readonly children: ComponentChildren;
}

export function Toolbar({ route, mayAct, children }: ToolbarProps): VNode {
  const runAction = useRunAction();
  const isList = route.sort !== undefined && route.topic === "";
  const create = async (value: Values): Promise<void> => {
    const topic = value("name");
    await jangada.topics.create(topic);
    await runAction(async () => location.assign(hashOf("topics", { topic })), `created ${topic}`);
  };
  return (
    <div class="topics-toolbar">
      {children}
      <div class="modes">
        <a href={hashOf("topics", { topic: route.topic })} aria-current={isList ? undefined : "true"}>
          Tree
        </a>
        <a href={hashOf("topics", { sort: "messagesIn" })} aria-current={isList ? "true" : undefined}>
          List
        </a>
      </div>
      {mayAct && (
        <FormButton label="New" title="New topic" action="Create" onSubmit={create}>
          <Field
            label="Name"
            name="name"
            required
            hint="A publish creates its topic too. One made here stays until you delete it."
          />
        </FormButton>
      )}
    </div>
  );
}
