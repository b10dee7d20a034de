# The settings of Jangada's service. An upgrade leaves this file as it is; the newest form of it is
# /usr/share/jangada/jangada.yaml.
#
# Each setting is a flag of "jangada serve" without its dashes. To change one, remove the # before
# its name, where you see its default or a placeholder in capitals. Then check and apply the file:
#
#     sudo jangada serve --check
#     sudo systemctl restart jangada
#
# The data is in /var/lib/jangada, which the unit sets. The service runs as the user jangada, who
# must be able to read the files that you name here. It cannot see /home, /root or /tmp.
