from .membership import ClusterMembership as ClusterMembership
