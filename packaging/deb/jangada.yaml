# Configuration of the Jangada service. Upgrades do not modify this file. The latest template is
# /usr/share/jangada/jangada.yaml.
#
# Each setting is a flag of "jangada serve" without the leading dashes. Commented-out settings show
# the default or an uppercase placeholder. Uncomment and edit them, then validate and apply the file:
#
#     sudo jangada serve --check
#     sudo systemctl restart jangada
#
# The systemd unit sets the data directory to /var/lib/jangada. The service runs as the user jangada,
# which needs read access to any files referenced here. It cannot access /home, /root or /tmp.
