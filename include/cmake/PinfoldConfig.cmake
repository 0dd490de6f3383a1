# find_package(Pinfold) defines two targets: Pinfold::pinfold (shared) and Pinfold::static.
# pinfold.h requires C99 or C++11, and pinfold.hpp requires C++17.

include(CMakeFindDependencyMacro)
find_dependency(Threads)

get_filename_component(pinfold_prefix "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
if(NOT TARGET Pinfold::pinfold)
  add_library(Pinfold::pinfold SHARED IMPORTED)
  set_target_properties(Pinfold::pinfold PROPERTIES
    IMPORTED_LOCATION "${pinfold_prefix}/lib/libpinfold${CMAKE_SHARED_LIBRARY_SUFFIX}"
    INTERFACE_INCLUDE_DIRECTORIES "${pinfold_prefix}/include")
  add_library(Pinfold::static STATIC IMPORTED)
  set_target_properties(Pinfold::static PROPERTIES
    IMPORTED_LOCATION "${pinfold_prefix}/lib/libpinfold.a"
    INTERFACE_INCLUDE_DIRECTORIES "${pinfold_prefix}/include"
    INTERFACE_LINK_LIBRARIES "Threads::Threads;${CMAKE_DL_LIBS};m")
endif()
unset(pinfold_prefix)
