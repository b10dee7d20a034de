name: Bug report
description: Something does not work as the manual says.
body:
  - type: markdown
    attributes:
      value: Do not describe a vulnerability here. SECURITY.md says how to report one.
  - type: textarea
    id: steps
    attributes:
      label: What happened?
      description: Give the steps, what you expected, and what you saw. Name the clients and any proxy.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version and installation
      description: The output of `jangada --version`, how you installed it, and the number of nodes.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of jangada doctor
      description: Run it on the node's machine, with the node's settings. Remove names and addresses that are private.
      render: text
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Settings and log
      description: The node's settings without passwords, tokens or secrets, and its log around the time of the problem.
      render: text
