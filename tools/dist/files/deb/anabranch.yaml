# Settings of the service `anabranch`. After a change: systemctl restart anabranch
# `anabranch standalone --help` lists all of them. A key is the name of a flag without its dashes.

# For another directory, also add `ReadWritePaths=DIR` below `[Service]` with `systemctl edit anabranch`.
data-dir: /var/lib/anabranch
listen: 127.0.0.1:4567
admin-listen: 127.0.0.1:9567

# Accepts any access key. Before other machines can connect, replace this line with a file of access keys, which the user
# `anabranch` must be able to read.
allow-anonymous: true
# credentials: /etc/anabranch/credentials.yaml
