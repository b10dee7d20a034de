/** The form that adds a device, and the dialog with the settings to paste into it. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { copy } from "../commands.tsx";
import { Dialog, FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import { messageOf } from "../use-polled.ts";
import { type AddedDevice, addDevice } from "./device-api.ts";
import { DeviceRetention } from "./device-retention.tsx";
import { DEVICE_TYPES, type DeviceType, grantsOf } from "./device-types.ts";
import { Tags } from "./parts.tsx";

const TITLE = "Add a device";

const typeOf = (key: string): DeviceType => DEVICE_TYPES[key as keyof typeof DEVICE_TYPES];

interface AddDeviceProps {
  /** Whether the node has no users. A device must not be the first one, which becomes an administrator. */
  readonly isOpenNode: boolean;
  readonly onAdded?: () => void;
}

export function AddDevice({ isOpenNode, onAdded }: AddDeviceProps): VNode {
  const [added, setAdded] = useState<{ readonly device: AddedDevice; readonly type: DeviceType } | null>(
    null,
  );
  const add = async (value: Values): Promise<void> => {
    const type = typeOf(value("type"));
    const device = await addDevice({
      name: value("name").trim(),
      type,
      hasOptionalGrant: value("optional") !== "",
    });
    // Wait for the form's dialog to close, so that the focus returns to the button after both dialogs.
    setTimeout(() => setAdded({ device, type }));
    onAdded?.();
  };
  if (isOpenNode) {
    return (
      <FormButton
        label={TITLE}
        action="Add an administrator"
        onSubmit={async () => location.assign(hashOf("access"))}
      >
        <p>
          This node has no users, so any device can connect without a password. To give each device a user of
          its own, first add an administrator for yourself.
        </p>
      </FormButton>
    );
  }
  return (
    <>
      <FormButton label={TITLE} action="Add" onSubmit={add}>
        <DeviceFields />
      </FormButton>
      {added !== null && <DeviceSettings {...added} onClose={() => setAdded(null)} />}
    </>
  );
}

function DeviceFields(): VNode {
  const [key, setKey] = useState("generic");
  const [hasOptional, setHasOptional] = useState(false);
  const type = typeOf(key);
  const { optional } = type;
  return (
    <>
      <Field label="Name" name="name" hint="Its user name, such as porch" required />
      <label>
        Type
        <select name="type" value={key} onChange={({ currentTarget }) => setKey(currentTarget.value)}>
          {Object.entries(DEVICE_TYPES).map(([option, { label }]) => (
            <option key={option} value={option}>
              {label}
            </option>
          ))}
        </select>
      </label>
      {optional !== undefined && (
        <label class="device-option">
          <input
            type="checkbox"
            name="optional"
            checked={hasOptional}
            onChange={() => setHasOptional(!hasOptional)}
          />
          {optional.label}
        </label>
      )}
      <details>
        <summary>Its grants</summary>
        <Tags
          names={grantsOf(type, hasOptional).map((grant) => grant.join(" ").replace("%u", "NAME"))}
          none=""
        />
      </details>
    </>
  );
}

function DeviceSettings({
  device,
  type,
  onClose,
}: {
  readonly device: AddedDevice;
  readonly type: DeviceType;
  readonly onClose: () => void;
}): VNode {
  const { name, instructions, settings, warnings } = device;
  const [outcome, setOutcome] = useState("");
  const copySetting = (label: string, text: string): Promise<void> =>
    copy(text)
      .then(() => `copied: ${label}`, messageOf)
      .then(setOutcome);
  return (
    <Dialog title={`Settings for ${name}`} onClose={onClose}>
      {(close) => (
        <>
          <p class="hint">
            {instructions} <strong>The password is shown only now.</strong>
          </p>
          <ul class="device-settings">
            {Object.entries(settings).map(([label, text]) => (
              <li key={label} class={text.includes("\n") ? "block" : undefined}>
                <span>{label}</span>
                <code>{text}</code>
                <button type="button" aria-label={`Copy ${label}`} onClick={() => copySetting(label, text)}>
                  Copy
                </button>
              </li>
            ))}
          </ul>
          {warnings.map((text) => (
            <p key={text} class="warning">
              <Prose text={text} />
            </p>
          ))}
          {type.readings?.map((filter) => (
            <DeviceRetention key={filter} filter={filter.replace("%u", name)} />
          ))}
          <div class="row">
            <button type="button" class="primary" onClick={close}>
              Done
            </button>
            <span aria-live="polite">{outcome}</span>
          </div>
        </>
      )}
    </Dialog>
  );
}
