"""The relay that sits between the services of an application, names their messages, and injects a fault at one chosen message.

It runs in a helper container or an agent pod, beside the fault agent, whose namespace helpers it uses. It needs Python 3.11, h11 and pamqp.

    firewall.py     nftables tables that redirect connections to the relay and block those that leave the project
    member.py       one container: its listeners and its table
    connection.py   one relayed connection, and what each fault does to it
    traffic.py      tells a trial's messages from background traffic, and fires traps
    protocols/      parsers that turn bytes into named exchanges
    entrance/       records the requests that come from outside the project
    serve.py        the commands of the harness
    pods.py         the same for pods, which may be on several Kubernetes nodes

Nothing outlives this process: its tables belong to its netlink sockets, so the Linux kernel deletes them when it exits for any reason.
"""
