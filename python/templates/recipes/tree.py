@operation("tree_ensure")
def ensure_path(client, path, timeout): ...


@operation("tree_put")
def put_data(client, path, data, timeout): ...


@operation("tree_delete")
def delete_tree(client, path, timeout): ...


@operation("tree_copy")
def copy_tree(client, path, to, timeout): ...
